"""Converts between the kubelet's types and CRI messages. This module performs no I/O."""

from __future__ import annotations

import os
import signal
from typing import Any

from cluster.engine.cgroups import swap
from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    PodSandbox,
    Resources,
    Usage,
    User,
)
from cluster.engine.interface.images import Credentials, Image
from cluster.kubelet.pods.user_ranges import LENGTH
from cluster.kubelet.runtimes.cri import protocol_pb2 as pb

POD_UID, POD_NAME = "io.kubernetes.pod.uid", "io.kubernetes.pod.name"
POD_NAMESPACE, CONTAINER_NAME = "io.kubernetes.pod.namespace", "io.kubernetes.container.name"
NODE_FOLDER = "raykube.dev/node-folder"
"""The label that identifies the owning node, since nodes on one host may share a runtime."""

MASKED = (
    *("/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys"),
    *("/proc/latency_stats", "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug"),
    *("/proc/scsi", "/sys/firmware", "/sys/devices/virtual/powercap"),
)
READ_ONLY = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
"""Upstream's defaults unless procMount is Unmasked. They are always sent explicitly."""

CPU_PERIOD_US = 100_000
_SHARES_MIN, _SHARES_MAX, _QUOTA_US_MIN = 2, 262_144, 1000
_UNKNOWN_EXIT_CODE = 137
_S = 1e9


_PROPAGATION = {
    "None": pb.PROPAGATION_PRIVATE,
    "HostToContainer": pb.PROPAGATION_HOST_TO_CONTAINER,
    "Bidirectional": pb.PROPAGATION_BIDIRECTIONAL,
}


def owned(node_folder: str, pod_uid: str = "") -> dict[str, str]:
    """Return the labels that select the CRI sandboxes and containers of a node, or of one pod."""
    return {NODE_FOLDER: node_folder} | ({POD_UID: pod_uid} if pod_uid else {})


def takes_groups(settings: dict[str, Any]) -> bool:
    """Whether the runtime is configured to accept cgroup paths instead of systemd slices."""
    if "crio" in settings:
        return bool(settings["crio"].get("CgroupManagerName") == "cgroupfs")
    runtimes = (settings.get("containerd") or {}).get("runtimes") or {}
    options = [each.get("options") or {} for each in runtimes.values()]
    return bool(runtimes) and not any(each.get("SystemdCgroup") for each in options)


def reads_cdi(settings: dict[str, Any]) -> bool:
    """Whether the runtime resolves CDI device names. containerd 1.x needs `enable_cdi` set."""
    if "containerd" not in settings:
        return True
    told = settings.get("enableCDI")
    return bool(told) if told is not None else "cdiSpecDirs" in settings


# -- sandboxes -------------------------------------------------------------------------------


def sandbox_config(sandbox: PodSandbox, node_folder: str, attempt: int, *, on_host: bool) -> Any:
    """Build a PodSandboxConfig. With `on_host`, all pods of the node use the host network."""
    labels = _pod_labels(sandbox, node_folder)
    of_host = on_host or sandbox.host_network
    return pb.PodSandboxConfig(
        metadata=pb.PodSandboxMetadata(
            name=sandbox.name, uid=sandbox.uid, namespace=sandbox.namespace, attempt=attempt
        ),
        hostname="" if of_host else sandbox.hostname,
        log_directory=sandbox.log_folder,
        labels=dict(sandbox.labels) | labels,
        annotations=dict(sandbox.annotations),
        linux=pb.LinuxPodSandboxConfig(
            sysctls=dict(sandbox.sysctls),
            security_context=pb.LinuxSandboxSecurityContext(
                namespace_options=namespaces(sandbox, on_host=on_host),
                privileged=sandbox.privileged,
                selinux_options=dict(sandbox.se_linux) or None,
                seccomp=pb.SecurityProfile(profile_type=pb.SecurityProfile.RuntimeDefault),
            ),
        ),
    )


def _pod_labels(sandbox: PodSandbox, node_folder: str) -> dict[str, str]:
    own = {POD_NAME: sandbox.name, POD_NAMESPACE: sandbox.namespace}
    return own | owned(node_folder, sandbox.uid)


def namespaces(sandbox: PodSandbox, *, on_host: bool, target_id: str = "") -> Any:
    pid = pb.CONTAINER
    if target_id:
        pid = pb.TARGET
    elif sandbox.host_pid:
        pid = pb.NODE
    elif sandbox.share_processes:
        pid = pb.POD
    users = _users(sandbox)
    return pb.NamespaceOption(
        network=pb.NODE if on_host or sandbox.host_network else pb.POD,
        pid=pid,
        ipc=pb.NODE if sandbox.host_ipc else pb.POD,
        target_id=target_id,
        userns_options=pb.UserNamespace(mode=pb.POD, uids=users, gids=users) if users else None,
    )


def _users(sandbox: PodSandbox) -> list[Any]:
    """Return the ID mappings of the pod's user namespace, or an empty list if it has none."""
    if not sandbox.first_user:
        return []
    return [pb.IDMapping(host_id=sandbox.first_user, container_id=0, length=LENGTH)]


# -- containers ------------------------------------------------------------------------------


def container_config(spec: ContainerSpec, image: Image, node_folder: str, *, on_host: bool) -> Any:
    """Build the ContainerConfig of a container whose image is present."""
    sandbox = spec.sandbox or PodSandbox(spec.pod_uid)
    env = {"HOSTNAME": spec.hostname} | dict(spec.env)
    return pb.ContainerConfig(
        metadata=pb.ContainerMetadata(name=spec.name, attempt=spec.attempt),
        image=pb.ImageSpec(image=image.id, user_specified_image=spec.image),
        command=spec.command,
        args=spec.args,
        working_dir=spec.working_dir,
        envs=[pb.KeyValue(key=key, value=value) for key, value in env.items()],
        mounts=[
            pb.Mount(
                container_path=m.target,
                host_path=m.source,
                readonly=m.read_only,
                selinux_relabel=m.relabel,
                propagation=_PROPAGATION[m.propagation],
                uidMappings=_users(sandbox),
                gidMappings=_users(sandbox),
            )
            for m in spec.mounts
            if not m.is_device
        ],
        devices=[
            pb.Device(
                container_path=m.target,
                host_path=m.source,
                permissions="r" if m.read_only else "mrw",
            )
            for m in spec.mounts
            if m.is_device
        ],
        CDI_devices=[pb.CDIDevice(name=name) for name in spec.cdi_devices],
        annotations=dict(spec.annotations),
        labels=_pod_labels(sandbox, node_folder) | {CONTAINER_NAME: spec.name},
        log_path=os.path.relpath(spec.log_path, sandbox.log_folder),
        stdin=spec.stdin,
        stdin_once=spec.stdin_once,
        tty=spec.tty,
        linux=pb.LinuxContainerConfig(
            resources=linux_resources(spec.resources),
            security_context=_security(spec, image, node_folder, on_host=on_host),
        ),
    )


def _security(spec: ContainerSpec, image: Image, node_folder: str, *, on_host: bool) -> Any:
    """Build a container's CRI security context.

    If the pod sets no user, the image's user is passed explicitly, because the runtime rejects a
    group without a user.
    """
    sandbox = spec.sandbox or PodSandbox(spec.pod_uid)
    is_open = spec.privileged or spec.unmasked_proc
    security = pb.LinuxContainerSecurityContext(
        capabilities=pb.Capability(
            add_capabilities=spec.add_capabilities, drop_capabilities=spec.drop_capabilities
        ),
        privileged=spec.privileged,
        namespace_options=namespaces(sandbox, on_host=on_host, target_id=spec.target_id),
        readonly_rootfs=spec.read_only_root,
        supplemental_groups=spec.groups,
        no_new_privs=spec.no_new_privileges,
        supplemental_groups_policy=pb.Strict if spec.strict_groups else pb.Merge,
        seccomp=seccomp(spec, node_folder),
        apparmor=app_armor(spec),
        selinux_options=dict(spec.se_linux) or None,
        masked_paths=() if is_open else MASKED,
        readonly_paths=() if is_open else READ_ONLY,
    )
    if spec.uid is None and image.username:
        security.run_as_username = image.username
    else:
        security.run_as_user.value = (image.uid or 0) if spec.uid is None else spec.uid
    if spec.gid is not None:
        security.run_as_group.value = spec.gid
    return security


def seccomp(spec: ContainerSpec, node_folder: str) -> Any:
    """Build the seccomp profile. Localhost profiles are under `seccomp` in the node directory."""
    kind = "Unconfined" if spec.privileged else spec.seccomp.kind
    profile = pb.SecurityProfile(profile_type=pb.SecurityProfile.ProfileType.Value(kind))
    if kind == "Localhost":
        profile.localhost_ref = spec.seccomp.file(node_folder)
    return profile


def app_armor(spec: ContainerSpec) -> Any:
    """Build the AppArmor profile, or None for the default, which also works without AppArmor."""
    if spec.privileged or spec.app_armor.kind == "RuntimeDefault":
        return None
    kind = pb.SecurityProfile.ProfileType.Value(spec.app_armor.kind)
    return pb.SecurityProfile(profile_type=kind, localhost_ref=spec.app_armor.name)


def linux_resources(resources: Resources) -> Any:
    """Convert millicores to CPU shares and quota, as upstream's kubelet does."""
    shares = resources.cpu_request_milli * 1024 // 1000
    quota = resources.cpu_limit_milli * CPU_PERIOD_US // 1000
    return pb.LinuxContainerResources(
        cpu_shares=max(_SHARES_MIN, min(_SHARES_MAX, shares)),
        cpu_period=CPU_PERIOD_US if quota else 0,
        cpu_quota=max(_QUOTA_US_MIN, quota) if quota else 0,
        memory_limit_in_bytes=resources.memory_limit_bytes,
        oom_score_adj=resources.oom_score_adj,
        cpuset_cpus=resources.cpus,
    )


def with_swap(given: Any, limited_by: str, swap_bytes: int = 0) -> Any:
    """Add the swap limit to CRI resources. `limited_by` names the host's swap limit file."""
    if limited_by == swap.V2:
        given.unified[swap.V2] = str(swap_bytes)
    elif limited_by == swap.V1:
        # The limit for memory plus swap.
        given.memory_swap_limit_in_bytes = given.memory_limit_in_bytes
    return given


def container(status: Any, pod_uid: str) -> Container:
    """Convert a CRI ContainerStatus to a `Container`."""
    running = status.state == pb.CONTAINER_RUNNING
    known = status.state != pb.CONTAINER_UNKNOWN
    code = status.exit_code if known else _UNKNOWN_EXIT_CODE
    reason = status.reason or ("Completed" if code == 0 else "Error")
    return Container(
        pod_uid=pod_uid,
        name=status.metadata.name,
        attempt=status.metadata.attempt,
        container_id=status.id,
        log_path=status.log_path,
        running=running,
        started_at_s=(status.started_at or status.created_at) / _S,
        finished_at_s=0.0 if running else (status.finished_at or status.created_at) / _S,
        exit_code=0 if running else code,
        signal=0 if running else signal_of(code),
        reason="" if running else reason if known else "ContainerStatusUnknown",
        message="" if running else status.message,
        image_id=status.image_ref,
        user=_user(status.user.linux) if status.user.HasField("linux") else None,
    )


def _user(linux: Any) -> User:
    return User(linux.uid, linux.gid, tuple(linux.supplemental_groups))


def signal_of(exit_code: int) -> int:
    """Return the signal number for an exit code of the form 128 + N, or 0 for other codes."""
    number = exit_code - 128
    return number if number in {int(each) for each in signal.Signals} else 0


def usage(stats: Any) -> Usage:
    cpu, memory = stats.cpu, stats.memory
    return Usage(
        cpu_ns=cpu.usage_core_nano_seconds.value,
        working_set_bytes=memory.working_set_bytes.value,
        charged_bytes=memory.usage_bytes.value,
        rss_bytes=memory.rss_bytes.value,
        page_faults=memory.page_faults.value,
        major_page_faults=memory.major_page_faults.value,
    )


# -- images ----------------------------------------------------------------------------------


def image(found: Any) -> Image:
    return Image(
        id=found.id,
        tags=tuple(found.repo_tags),
        digests=tuple(found.repo_digests),
        size_bytes=found.size,
        uid=found.uid.value if found.HasField("uid") else None,
        username=found.username,
        pinned=found.pinned,
    )


def auth(credentials: Credentials) -> Any:
    return pb.AuthConfig(
        username=credentials.username,
        password=credentials.password,
        identity_token=credentials.identity_token,
        registry_token=credentials.registry_token,
    )
