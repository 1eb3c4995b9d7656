"""Builds a container's OCI `config.json`, which is used by all executors.

This module performs no I/O.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from cluster.engine.bundles.isolation import capabilities_of
from cluster.engine.cgroups import views
from cluster.engine.executors.bundle import Json
from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.engine.sandboxes.pod_ipc import SHM_OPTIONS
from cluster.engine.system import mapped_users, sysctl
from cluster.engine.system.devices import Device

VERSION = "1.0.2"
_MASKED = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
)
"""The paths that Kubernetes hides, because they describe or control the host."""
_READ_ONLY = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
_SAFE = ("nosuid", "nodev", "noexec")
_PROPAGATION = {"None": "rprivate", "HostToContainer": "rslave", "Bidirectional": "rshared"}


@dataclass(frozen=True)
class Program:
    """A container's command, environment and user, merged from the pod spec and the image."""

    args: Sequence[str]
    env: Mapping[str, str]
    cwd: str
    uid: int
    gid: int
    groups: Sequence[int]


@dataclass(frozen=True)
class Volume:
    """A volume mount, together with the properties of its source on the host."""

    mount: Mount
    source: str
    """Where the executor finds it. This differs from `mount.source` for a staged volume."""
    flags: Sequence[str] = ()
    """The source's mount flags, which a bind mount must keep."""
    devices: Sequence[Json] = ()
    """Device cgroup rules for the nodes that the volume provides."""


@dataclass(frozen=True, kw_only=True)
class Limits:
    """The capabilities and limits of the kubelet's process, which a container cannot exceed."""

    capabilities: Collection[str]
    oom_score_adj_min: int
    open_files: tuple[int, int]


@dataclass(frozen=True, kw_only=True)
class Placement:
    """The root file system, namespaces and cgroups in which a container runs.

    Each entry of `namespaces` is the path of a namespace to join, or "" to create a new one.
    """

    isolation: str
    rootfs: str
    namespaces: Mapping[str, str]
    first_user: int = 0
    shared_memory: str = ""
    system_directories: Sequence[str] = ()
    """Separate mounts of the root, for a container on the host's files."""
    cgroups_path: str = ""
    cgroup_mounts: Mapping[str, str] = field(default_factory=dict)
    """The container's view of /sys/fs/cgroup (see `cgroups.views`), or empty for the host's."""
    needs_own_sysfs: bool = False
    """Whether the view replaces the host's cgroup mounts, so that /sys cannot be the host's."""
    sysfs_parts: Sequence[str] = ()
    """The host's directories that make up such a /sys, if the executor cannot mount sysfs."""
    devices: Sequence[Device] = ()
    """The host's devices that the container gets besides the standard ones."""
    shares_host_kernel: bool = True
    has_single_id: bool = False
    """Whether the container is in a user namespace that maps only one ID."""
    emulates_ids: bool = False
    is_host_root: bool = False
    """Whether the executor runs as the host's root, outside any user namespace."""
    has_device_cgroup: bool = False
    """Whether the executor denies devices with a cgroup. Otherwise, mounts need `nodev`."""

    @property
    def has_mounts(self) -> bool:
        return "mount" in self.namespaces


def process(spec: ContainerSpec, program: Program, limits: Limits) -> Json:
    """Build the `process` section of the OCI configuration."""
    names = sorted(f"CAP_{name}" for name in capabilities_of(spec) if name in limits.capabilities)
    soft, hard = limits.open_files
    found = {
        "terminal": spec.tty,
        "user": {"uid": program.uid, "gid": program.gid, "additionalGids": list(program.groups)},
        "args": list(program.args),
        "env": [f"{name}={value}" for name, value in program.env.items()],
        "cwd": os.path.join("/", program.cwd),
        "capabilities": dict.fromkeys(("bounding", "effective", "permitted"), names),
        "rlimits": [{"type": "RLIMIT_NOFILE", "soft": soft, "hard": hard}],
        "noNewPrivileges": spec.no_new_privileges,
        "oomScoreAdj": max(spec.resources.oom_score_adj, limits.oom_score_adj_min),
    }
    is_confined = spec.app_armor.name and not spec.privileged
    return found | ({"apparmorProfile": spec.app_armor.name} if is_confined else {})


def build(
    spec: ContainerSpec, process: Json, volumes: Sequence[Volume], placement: Placement
) -> Json:
    """Build the whole configuration except for seccomp."""
    linux = {
        **_namespaces(placement, process),
        **_protected_paths(spec, placement),
        "resources": {"devices": _device_rules(spec, volumes)},
        "devices": [_device(each) for each in placement.devices],
        "sysctl": {},
    }
    if spec.sandbox is not None and "ipc" in placement.namespaces:
        linux["sysctl"] = sysctl.having(sysctl.IPC, spec.sandbox.sysctls)
    if placement.cgroups_path:
        linux["cgroupsPath"] = placement.cgroups_path
    if any(each.mount.propagation == "Bidirectional" for each in volumes):
        linux["rootfsPropagation"] = "rshared"
    system = _system_mounts(spec, placement) if placement.has_mounts else []
    return {
        "ociVersion": VERSION,
        "root": {"path": placement.rootfs, "readonly": spec.read_only_root},
        "hostname": spec.hostname,
        "process": process,
        "mounts": [*system, *(_volume(each, spec, placement) for each in volumes)],
        "hooks": _hooks(spec),
        "annotations": {},
        "linux": linux,
    }


def _namespaces(placement: Placement, process: Json) -> Json:
    """Build `linux.namespaces`, with a user namespace and its mappings where one is needed."""
    paths, first_user = placement.namespaces, placement.first_user
    listed = [{"type": kind} | ({"path": path} if path else {}) for kind, path in paths.items()]
    ids = process["user"]["uid"], process["user"]["gid"]
    if first_user:
        mappings = [{"containerID": 0, "hostID": first_user, "size": mapped_users.LENGTH}] * 2
    elif placement.has_single_id and not placement.emulates_ids and ids != (0, 0):
        # Only one ID is available. A nested namespace gives it the number that the pod asks for.
        mappings = [{"containerID": each, "hostID": 0, "size": 1} for each in ids]
    else:
        return {"namespaces": listed}
    return {
        "namespaces": [*listed, {"type": "user"}],
        "uidMappings": mappings[:1],
        "gidMappings": mappings[1:],
    }


def _protected_paths(spec: ContainerSpec, placement: Placement) -> Json:
    masked, read_only = (
        [path for path in paths if not (spec.unmasked_proc and path.startswith("/proc/"))]
        for paths in (_MASKED, _READ_ONLY)
    )
    if spec.privileged:
        masked, read_only = [], []
    if spec.read_only_root:
        read_only += placement.system_directories
    return {"maskedPaths": masked, "readonlyPaths": read_only}


def _device(device: Device) -> Json:
    return {
        "path": device.path,
        "type": device.kind,
        "major": device.major,
        "minor": device.minor,
        "fileMode": device.mode,
        "uid": device.uid,
        "gid": device.gid,
    }


def _device_rules(spec: ContainerSpec, volumes: Sequence[Volume]) -> list[Json]:
    """Return device cgroup rules that deny all devices except those of the volumes.

    The executor itself adds the standard devices.
    """
    allowed = [] if spec.privileged else [rule for each in volumes for rule in each.devices]
    return [{"allow": spec.privileged, "access": "rwm"}, *allowed]


def _system_mounts(spec: ContainerSpec, placement: Placement) -> list[Json]:
    pts = ("nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620")
    shm = placement.shared_memory
    owns_queues = "ipc" in placement.namespaces or placement.is_host_root
    queues = [_new("mqueue", "/dev/mqueue", *_SAFE)] if owns_queues else []
    return [
        _new("proc", "/proc", *_SAFE),
        _new("tmpfs", "/dev", "nosuid", "mode=755", "size=65536k"),
        _new("devpts", "/dev/pts", *pts),
        *queues,
        _bind(shm, "/dev/shm", *_SAFE) if shm else _new("tmpfs", "/dev/shm", *_SAFE, *SHM_OPTIONS),
        *_sys_mounts(spec, placement),
    ]


def _sys_mounts(spec: ContainerSpec, placement: Placement) -> list[Json]:
    """Return the mounts for /sys, including the container's own cgroups.

    Programs read their resource limits from those cgroups.
    """
    new_options = _SAFE if spec.privileged else (*_SAFE, "ro")
    bind_options = _SAFE if spec.privileged else (*_SAFE, "ro", "rro")
    sysfs = _new("sysfs", "/sys", *new_options)
    if not placement.shares_host_kernel:
        return [sysfs]
    is_new = "network" in placement.namespaces or placement.needs_own_sysfs
    mounts = [sysfs if is_new else _bind("/sys", "/sys", *bind_options)]
    if placement.needs_own_sysfs and placement.sysfs_parts:
        mounts = [_new("tmpfs", "/sys", *new_options, "mode=755")]
        mounts += [_bind(path, path, *bind_options) for path in placement.sysfs_parts]
    view = placement.cgroup_mounts
    if not view:
        return [*mounts, _bind(views.TOP, views.TOP, *bind_options)] if is_new else mounts
    if is_new and placement.has_device_cgroup:
        # Such an executor always creates cgroups, and only it knows all of their paths.
        mounts.append(_new("cgroup", views.TOP, *new_options))
        view = {path: source for path, source in view.items() if not source.startswith(views.TOP)}
    elif is_new and views.TOP not in view:
        mounts.append(_new("tmpfs", views.TOP, *new_options, "mode=755"))
    # The cgroups that a container inherits are not its own to change, even if it is privileged.
    options = new_options if placement.cgroups_path else (*_SAFE, "ro")
    return mounts + [_bind(source, path, *options) for path, source in view.items()]


def needs_nodev(spec: ContainerSpec, placement: Placement) -> bool:
    """Return whether only mount flags keep a container from using device nodes that it creates."""
    return not (spec.privileged or placement.has_device_cgroup)


def _volume(volume: Volume, spec: ContainerSpec, placement: Placement) -> Json:
    mount, options = volume.mount, list(volume.flags)
    # A device can be written through a read-only mount, but its mode cannot be changed.
    if mount.read_only or (mount.is_device and not spec.privileged):
        options.append("ro")
    if mount.recursive:
        options.append("rro")
    if needs_nodev(spec, placement) and not volume.devices:
        options.append("nodev")
    propagation = _PROPAGATION[mount.propagation]
    return _bind(volume.source, mount.target, *options, propagation=propagation)


def _new(kind: str, destination: str, *options: str) -> Json:
    return {"destination": destination, "type": kind, "source": kind, "options": list(options)}


def _bind(source: str, destination: str, *options: str, propagation: str = "rprivate") -> Json:
    return {
        "destination": os.path.join("/", destination),
        "type": "bind",
        "source": source,
        "options": list(dict.fromkeys(["rbind", propagation, *options])),
    }


def _hooks(spec: ContainerSpec) -> dict[str, list[Json]]:
    found: dict[str, list[Json]] = {}
    for hook in spec.hooks:
        fields = {key: hook[key] for key in ("path", "args", "env", "timeout") if hook.get(key)}
        found.setdefault(hook["hookName"], []).append(fields)
    return found
