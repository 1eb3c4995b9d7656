"""Checks a pod spec against the features of one host. This module performs no I/O."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Sequence

from cluster.apiserver.admission.host_warnings import images, storage, sysctls
from cluster.apiserver.admission.host_warnings.gaps import Gap, containers
from cluster.machinery.host_features import RUNTIME_SOCKETS, HostFeatures
from cluster.machinery.meta import Object


def check(spec: Object, host: HostFeatures) -> list[Gap]:
    """Return the features that a pod needs and a host lacks."""
    return [gap for each in CHECKS for gap in each(spec, host)]


def _check_ids(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    if context := spec.get("securityContext"):
        yield from _check_context_ids(context, host)
    for path, container in containers(spec):
        if context := container.get("securityContext"):
            yield from (gap.below(path) for gap in _check_context_ids(context, host))


def _check_context_ids(context: Object, host: HostFeatures) -> Iterator[Gap]:
    groups = context.get("supplementalGroups") or ()
    for name, number, highest, file in (
        ("runAsUser", context.get("runAsUser"), host.highest_uid, "/etc/subuid"),
        ("runAsGroup", context.get("runAsGroup"), host.highest_gid, "/etc/subgid"),
        ("fsGroup", context.get("fsGroup"), host.highest_gid, "/etc/subgid"),
        ("supplementalGroups", max(groups, default=0), host.highest_gid, "/etc/subgid"),
    ):
        if number and number > highest:
            yield Gap(
                f"securityContext.{name}",
                f"containers cannot start with ID {number}, which the node's user cannot map",
                f"use an ID up to {highest}, or ask an administrator to extend the range in {file}",
            )


def _check_user_namespace(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    if spec.get("hostUsers") is False and not host.user_namespaces:
        yield Gap(
            "hostUsers",
            "the pod cannot start, because the node cannot give it a user namespace",
            "remove this field, or run the cluster as root on Linux 5.19 or later",
        )


def _check_volumes(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    for index, volume in enumerate(spec.get("volumes") or ()):
        for gap in storage.check_source(volume, host):
            yield gap.below(f"volumes[{index}]")
        if source := volume.get("hostPath"):
            yield from (gap.below(f"volumes[{index}]") for gap in _check_host_path(source, host))


def _check_host_path(source: Object, host: HostFeatures) -> Iterator[Gap]:
    path = posixpath.normpath(source["path"])
    canonical = path.removeprefix("/var") if path.startswith("/var/run/") else path
    if canonical not in host.missing_paths:
        return
    kind = source.get("type")
    mount = f"restart the cluster with `--mount HOST_PATH:{path}`"
    if canonical in RUNTIME_SOCKETS:
        problem = f"the node has no container runtime at {path}"
        remedy = f"turn off the feature that uses the socket, or start that runtime and {mount}"
        yield Gap("hostPath", problem, remedy)
    elif kind and not kind.endswith("OrCreate"):
        problem = f"the pod cannot start, because the node has no {path}"
        yield Gap("hostPath", problem, f"remove the volume, or {mount}")


def _check_propagation(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    if host.root_propagates:
        return
    volumes = spec.get("volumes") or ()
    roots = {each["name"] for each in volumes if (each.get("hostPath") or {}).get("path") == "/"}
    if not roots:
        return  # Other paths may be on other mounts.
    for path, container in containers(spec):
        for index, mount in enumerate(container.get("volumeMounts") or ()):
            if mount["name"] in roots and mount.get("mountPropagation") not in (None, "None"):
                yield Gap(
                    f"{path}.volumeMounts[{index}].mountPropagation",
                    "the container cannot start, because the node's / is a private mount",
                    "remove this field, or run `mount --make-rshared /` on the host",
                )


CHECKS: Sequence[Callable[[Object, HostFeatures], Iterator[Gap]]] = (
    sysctls.check_pod,
    sysctls.check_containers,
    _check_ids,
    _check_user_namespace,
    _check_volumes,
    _check_propagation,
    images.check,
)
