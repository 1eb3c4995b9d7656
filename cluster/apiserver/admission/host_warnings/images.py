"""Warns that the host's files may replace an image, or are forbidden. This module performs no I/O.

Only a pull shows whether a registry is reachable, and by then the client has gone. The warning is
therefore conditional, and stops for good with the cluster's first response from a registry.
"""

from __future__ import annotations

from collections.abc import Iterator

from cluster.apiserver.admission.host_warnings.gaps import Gap, containers
from cluster.machinery import image_names
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.image_names import HOST_NAME
from cluster.machinery.meta import Object


def check(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    if not host.allows_host_files:
        yield from _check_forbidden(spec)
    if host.replaces_images:
        yield from _check_replaced(spec, host)


def _check_forbidden(spec: Object) -> Iterator[Gap]:
    for path, container in containers(spec):
        if (container.get("image") or "").partition(":")[0] == HOST_NAME:
            yield Gap(
                f"{path}.image",
                f"`--host-files never` forbids {HOST_NAME}, so the container will not start",
                "use another image, or start the cluster with `--host-files offline`",
            )


def _check_replaced(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    for path, container in containers(spec):
        if not container.get("command") or container.get("imagePullPolicy") == "Never":
            continue
        try:
            name = image_names.parse(container.get("image") or "")
        except image_names.InvalidName:
            continue
        key = f"{name.name}@{name.digest}" if name.digest else name.tagged
        if {"*", name.registry, name.name, key}.isdisjoint(host.irreplaceable_images):
            yield Gap(
                f"{path}.image",
                f"this cluster has not reached a registry yet, so if {name.registry} is "
                f"unreachable, the host's files replace the image {container['image']}",
                "run `raykube images load`, or start the cluster with `--host-files never`",
            )
