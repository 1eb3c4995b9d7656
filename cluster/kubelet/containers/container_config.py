"""Builds the runtime's container and sandbox specs from a pod. This module performs no I/O."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from cluster.engine.interface.containers import (
    AppArmor,
    ContainerSpec,
    Mount,
    PodSandbox,
    Resources,
    Seccomp,
)
from cluster.kubelet.containers.environment import ConfigError, expand
from cluster.kubelet.pods.sysctls import with_dots
from cluster.machinery import declared_features
from cluster.machinery.meta import Object


def log_folder(data_dir: str, pod: Object) -> str:
    """Return a pod's log directory, which has a subdirectory per container."""
    metadata = pod["metadata"]
    name = f"{metadata.get('namespace', 'default')}_{metadata['name']}_{metadata['uid']}"
    return os.path.join(data_dir, "logs", "pods", name)


def sandbox(
    pod: Object,
    data_dir: str,
    hostname: str,
    runtime_handler: str = "",
    cgroup_parent: str = "",
    addresses: Sequence[str] = (),
) -> PodSandbox:
    """Build the spec of a pod's sandbox."""
    metadata, spec = pod["metadata"], pod["spec"]
    every = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    sysctls = (spec.get("securityContext") or {}).get("sysctls") or ()
    return PodSandbox(
        uid=metadata["uid"],
        name=metadata["name"],
        namespace=metadata.get("namespace", "default"),
        hostname=hostname,
        log_folder=log_folder(data_dir, pod),
        labels=metadata.get("labels") or {},
        annotations=metadata.get("annotations") or {},
        runtime_handler=runtime_handler,
        host_network=bool(spec.get("hostNetwork")),
        is_offline=declared_features.is_offline(pod),
        host_pid=bool(spec.get("hostPID")),
        host_ipc=bool(spec.get("hostIPC")),
        share_processes=bool(spec.get("shareProcessNamespace")),
        privileged=any((c.get("securityContext") or {}).get("privileged") for c in every),
        sysctls={with_dots(each["name"]): each["value"] for each in sysctls},
        cgroup_parent=cgroup_parent,
        addresses=addresses,
        se_linux=security_setting(pod, {}, "seLinuxOptions"),
        grace_s=spec.get("terminationGracePeriodSeconds", 30),
    )


def build(
    pod: Object,
    container: Object,
    *,
    attempt: int,
    container_id: str,
    env: Mapping[str, str],
    mounts: Sequence[Mount],
    shared: PodSandbox,
    resources: Resources,
    target_id: str = "",
) -> ContainerSpec:
    """Build a container's spec. Raises ConfigError."""
    security = container.get("securityContext") or {}
    capabilities = security.get("capabilities") or {}
    uid, gid, groups = identity(pod, container)
    return ContainerSpec(
        pod_uid=pod["metadata"]["uid"],
        name=container["name"],
        attempt=attempt,
        container_id=container_id,
        command=[expand(word, env) for word in container.get("command") or ()],
        args=[expand(word, env) for word in container.get("args") or ()],
        env=dict(env),
        log_path=os.path.join(shared.log_folder, container["name"], f"{attempt}.log"),
        image=container.get("image") or "",
        sandbox=shared,
        hostname=shared.hostname,
        working_dir=container.get("workingDir") or "",
        mounts=mounts,
        uid=uid,
        gid=gid,
        groups=groups,
        strict_groups=_has_strict_groups(pod),
        must_not_be_root=_must_not_be_root(pod, container),
        read_only_root=bool(security.get("readOnlyRootFilesystem")),
        no_new_privileges=security.get("allowPrivilegeEscalation") is False,
        privileged=bool(security.get("privileged")),
        unmasked_proc=security.get("procMount") == "Unmasked",
        add_capabilities=capabilities.get("add") or (),
        drop_capabilities=capabilities.get("drop") or (),
        seccomp=seccomp(pod, container),
        app_armor=app_armor(pod, container),
        se_linux=security_setting(pod, container, "seLinuxOptions"),
        resources=resources,
        stdin=bool(container.get("stdin")),
        stdin_once=bool(container.get("stdinOnce")),
        tty=bool(container.get("tty")),
        target_id=target_id,
    )


def _must_not_be_root(pod: Object, container: Object) -> bool:
    own = (container.get("securityContext") or {}).get("runAsNonRoot")
    shared = (pod["spec"].get("securityContext") or {}).get("runAsNonRoot")
    return bool(shared if own is None else own)


def _has_strict_groups(pod: Object) -> bool:
    shared = pod["spec"].get("securityContext") or {}
    return bool(shared.get("supplementalGroupsPolicy") == "Strict")


def seccomp(pod: Object, container: Object) -> Seccomp:
    return Seccomp(*_profile(pod, container, "seccompProfile"))


def app_armor(pod: Object, container: Object) -> AppArmor:
    return AppArmor(*_profile(pod, container, "appArmorProfile"))


def _profile(pod: Object, container: Object, field: str) -> tuple[str, ...]:
    """Return the type and name of a container's security profile, or () if none is set."""
    profile = security_setting(pod, container, field)
    return (profile["type"], profile.get("localhostProfile") or "") if profile else ()


def security_setting(pod: Object, container: Object, field: str) -> Object:
    """Return a field of the container's securityContext, or else of the pod's, or else {}."""
    own, shared = (holder.get("securityContext") or {} for holder in (container, pod["spec"]))
    return own.get(field) or shared.get(field) or {}


def identity(pod: Object, container: Object) -> tuple[int | None, int | None, list[int]]:
    """Return (uid, gid, supplementary groups). The container's settings override the pod's."""
    shared = pod["spec"].get("securityContext") or {}
    merged = shared | {
        key: value
        for key, value in (container.get("securityContext") or {}).items()
        if value is not None
    }
    uid, gid = merged.get("runAsUser"), merged.get("runAsGroup")
    if merged.get("runAsNonRoot") and uid == 0:
        name = container["name"]
        raise ConfigError(
            f"container has runAsNonRoot and container's runAsUser breaks (container: {name})"
        )
    groups = list(shared.get("supplementalGroups") or ())
    if shared.get("fsGroup") is not None:
        groups.append(shared["fsGroup"])
    return uid, gid, groups
