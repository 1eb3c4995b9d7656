"""Writes a container's OCI bundle, gathering the image and host details for `oci_config`.

These functions block, so call them in a thread.
"""

from __future__ import annotations

import contextlib
import os
import resource
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import cache, partial

from actors import state_files
from cluster.engine import records
from cluster.engine.bundles import (
    image_process,
    isolation,
    oci_config,
    proot,
    root_copies,
    seccomp_profiles,
    traced_root,
)
from cluster.engine.bundles.oci_config import Limits, Placement, Program, Volume
from cluster.engine.cgroups import views
from cluster.engine.executors import bundle, users
from cluster.engine.executors.bundle import Json
from cluster.engine.images import layer_stack
from cluster.engine.images.local import UnpackedImage
from cluster.engine.interface.containers import ContainerSpec, Mount, RuntimeFailure
from cluster.engine.system import capabilities, devices, directories, id_maps, owner_marks
from cluster.engine.system.host import kernel_version
from cluster.engine.tracing import availability, path_cache
from cluster.machinery import user_emulation
from cluster.machinery.user_emulation import UserEmulation

_OPEN_FILES = 1 << 20
"""The highest soft limit. Some programs allocate memory for every possible descriptor."""
_SUDO = ("/usr/bin/sudo", "/usr/bin/doas", "/bin/sudo")
_FLAGS = {"ro": os.ST_RDONLY, "nosuid": os.ST_NOSUID, "nodev": os.ST_NODEV, "noexec": os.ST_NOEXEC}
_REMOVAL_RETRIES = 3
_OWN_DEVICES = ("pts", "ptmx", "console", "shm", "mqueue", ".lxc", ".lxd-mounts", ".udev")
"""The entries of the host's /dev that even a privileged container does not get."""


def write(
    folder: str,
    spec: ContainerSpec,
    image: UnpackedImage | None,
    placement: Placement,
    record: Json,
    data_dir: str,
) -> None:
    """Write a new OCI bundle to `folder`, replacing its contents. Raises RuntimeFailure.

    `record` holds the fields that the runtime adds to `spec.json`.
    """
    from_image = image_process.of(spec, image)
    kept = ("layers", "image_lock", "image_id", "stop_signal")
    record = record | {key: from_image[key] for key in kept if key in from_image}
    program = _program(spec, from_image)
    emulation = _emulation_of(spec)
    may_emulate = emulation is not UserEmulation.OFF and placement.has_single_id
    if may_emulate and image is not None and _needs_tracer(spec, program, image, emulation):
        placement = replace(placement, emulates_ids=not record["executor"])
    program = _adapt(program, placement, folder)
    if placement.isolation == "root" and not placement.has_single_id:
        _check_ids(program, placement)
    if spec.privileged and placement.shares_host_kernel:
        placement = replace(placement, devices=list(devices.find("/dev", _OWN_DEVICES)))
    remove(folder)
    try:
        os.makedirs(folder)
        if spec.resources.memory_limit_bytes and "cgroup" not in record:
            views.write_memory(folder, spec.resources.memory_limit_bytes, 0)
        image_volumes = image_process.volumes(spec, image)
        record["image_volumes"] = image_volumes
        if placement.isolation in ("traced", "proot"):
            pod_folder = os.path.join(data_dir, "pods", spec.pod_uid)
            with_system = replace(spec, mounts=[*_traced_mounts(spec, placement), *spec.mounts])
            root = traced_root.create(
                folder, pod_folder, with_system, record, image_volumes, program.cwd
            )
            record[placement.isolation] = record.get("proot", {}) | root
            if placement.isolation == "proot":
                proot.adapt_root(root)
        else:
            spec = _create_root(folder, spec, record, image_volumes)
            # In a shared PID namespace, other containers can change the root through /proc.
            has_private_root = placement.namespaces.get("pid") == ""
            if placement.emulates_ids and "layers" in record and has_private_root:
                path_cache.create_stamp(folder)
                owner_marks.create_table(folder, record["layers"])
    except OSError as error:
        remove(folder)
        raise RuntimeFailure("CreateContainerError", str(error)) from None
    process = oci_config.process(spec, program, _limits())
    staged = {at: each for at, each in enumerate(spec.mounts) if _is_staged(each, placement)}
    volumes = [
        _volume(each, os.path.join(folder, f"staged/{at}") if at in staged else each.source)
        for at, each in enumerate(spec.mounts)
    ]
    config = oci_config.build(spec, process, volumes, placement)
    seccomp_profiles.add(config, spec, placement.isolation, data_dir)
    if record["is_pause"]:
        config["annotations"][bundle.PAUSE] = "true"
    record |= {
        "pod_uid": spec.pod_uid,
        "name": spec.name,
        "attempt": spec.attempt,
        "id": spec.container_id,
        "isolation": placement.isolation,
        "first_user": placement.first_user,
        "has_default_seccomp": spec.seccomp.kind == "RuntimeDefault",
        "emulates_ids": placement.emulates_ids,
        "traces_fstat": emulation is UserEmulation.FULL,
        "root_has_devices": not oci_config.needs_nodev(spec, placement),
        "rejects_chown": placement.has_single_id and not placement.emulates_ids,
        "staged": [each.__dict__ | {"at": f"staged/{at}"} for at, each in staged.items()],
        "stdin": spec.stdin,
        "stdin_once": spec.stdin_once,
        "log": spec.log_path,
    }
    if placement.isolation == "plain":
        os.mkdir(os.path.join(folder, "cwd"))
    directories.create(os.path.dirname(spec.log_path))
    user = {"uid": program.uid, "gid": program.gid, "groups": program.groups}
    for name, content in (("config.json", config), ("user.json", user), ("spec.json", record)):
        state_files.write_disposable_json(os.path.join(folder, name), content)


def remove(folder: str) -> None:
    root_copies.remove(folder)
    # An exec command that is just starting can add files to a directory that was already listed.
    for _ in range(_REMOVAL_RETRIES):
        with contextlib.suppress(OSError):
            records.remove_tree(folder)
    records.remove_tree(folder)


def _create_root(
    folder: str, spec: ContainerSpec, record: Json, volumes: Sequence[str]
) -> ContainerSpec:
    """Create the bundle's root directory, and return `spec` with the image's `volumes` added."""
    directories.create(os.path.join(folder, bundle.ROOTFS))
    if "layers" not in record:
        return spec
    if record["copies_root"]:
        root_copies.create(folder, record["layers"])
    mounts = root_copies.create_volumes(folder, record["layers"], volumes)
    return replace(spec, mounts=[*mounts, *spec.mounts])


def _traced_mounts(spec: ContainerSpec, placement: Placement) -> list[Mount]:
    """Return the cgroups and devices of a container without namespaces."""
    cgroups = placement.cgroup_mounts.items()
    mounts = [Mount(source, target, read_only=True) for target, source in cgroups]
    mounts += [Mount(each.path, each.path) for each in placement.devices]
    # A real mount of a volume would hide the earlier mounts below its path.
    covered = tuple(f"{each.target.rstrip('/')}/" for each in spec.mounts)
    return [each for each in mounts if not each.target.startswith(covered)]


def _check_ids(program: Program, placement: Placement) -> None:
    """Refuse IDs that the user namespace lacks, for which runc reports only "invalid argument"."""
    maps = id_maps.available()
    missing = [] if maps.has_uid(program.uid) else [f"user {program.uid}"]
    missing += [f"group {gid}" for gid in program.groups if not maps.has_gid(gid)]
    if missing and not placement.first_user:
        raise RuntimeFailure(
            "CreateContainerError",
            f"failed to run as {' and '.join(missing)}: the user namespace maps only the IDs 0 to "
            f"{maps.last_uid}. Use lower IDs, or extend the user's ranges in /etc/subuid and "
            "/etc/subgid",
        )


def _adapt(program: Program, placement: Placement, folder: str) -> Program:
    """Replace the settings that the container's isolation level cannot provide."""
    if placement.has_single_id and not placement.emulates_ids:
        return replace(program, groups=[program.gid])
    if placement.isolation != "plain":
        return program
    if os.geteuid() != 0:
        program = replace(program, uid=os.geteuid(), gid=os.getegid(), groups=[os.getegid()])
    cwd = program.cwd if os.path.isdir(program.cwd) else os.path.join(folder, "cwd")
    env = {**program.env, "RAYKUBE_MOUNTS": os.path.join(folder, "mounts")}
    return replace(program, cwd=cwd, env=env)


def _emulation_of(spec: ContainerSpec) -> UserEmulation:
    """Read the pod's annotation. All nodes check it, so that a typo shows on any host."""
    try:
        return user_emulation.of(spec.sandbox.annotations if spec.sandbox else {})
    except ValueError as error:
        raise RuntimeFailure("CreateContainerConfigError", str(error)) from None


def _needs_tracer(
    spec: ContainerSpec, program: Program, image: UnpackedImage, emulation: UserEmulation
) -> bool:
    if emulation is UserEmulation.FULL and _can_trace():
        return True
    if not isolation.capabilities_of(spec) & {"CHOWN", "SETGID", "SETUID"}:
        return False
    if program.uid == 0:
        return True
    # Nearly every image has a set-user-ID program such as su, which does not justify tracing.
    with layer_stack.open_root(image.layers) as root:
        has_sudo = any(layer_stack.look_up(root, path) for path in _SUDO)
    return has_sudo and not spec.no_new_privileges and _can_trace()


@cache
def _can_trace() -> bool:
    return not availability.why_not()


def _program(spec: ContainerSpec, from_image: Json) -> Program:
    """Build the container's program settings, resolving its user and groups.

    `from_image` is the result of `image_process.of`.
    """
    uid, gid, groups = spec.uid or 0, spec.gid or 0, list[int]()
    if from_image.get("layers"):
        try:
            read = partial(layer_stack.read_text, from_image["layers"])
            uid, gid, groups = users.resolve(
                read, from_image["user"], spec.uid, spec.gid, strict_groups=spec.strict_groups
            )
        except OSError as error:
            raise RuntimeFailure("CreateContainerError", str(error)) from None
    # The primary group is also a supplementary one, so a setgid program cannot drop it.
    groups = list(dict.fromkeys([gid, *groups, *spec.groups]))
    env = dict(from_image["env"])
    for name, directory in spec.search_paths.items():
        env[name] = f"{env[name]}:{directory}" if env.get(name) else directory
    return Program(from_image["command"], env, from_image["cwd"], uid, gid, groups)


@cache
def _limits() -> Limits:
    available = capabilities.available()
    with open("/proc/self/oom_score_adj", encoding="utf-8") as file:
        own_score = int(file.read())
    may_lower = "SYS_RESOURCE" in available and id_maps.available().is_complete
    _, open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    return Limits(
        capabilities=available,
        oom_score_adj_min=-1000 if may_lower else own_score,
        open_files=(min(open_files_max, _OPEN_FILES), open_files_max),
    )


def _is_staged(mount: Mount, placement: Placement) -> bool:
    """Return whether a volume needs an intermediate mount before the container is started.

    `executors.rootfs` creates such mounts for mount propagation and for user namespaces.
    """
    needs_work = mount.propagation != "None" or bool(placement.first_user)
    return needs_work and placement.has_mounts


def _volume(mount: Mount, source: str) -> Volume:
    if mount.recursive == "IfPossible" and kernel_version() < (5, 12):
        mount = replace(mount, recursive="")
    try:
        host_flags = os.statvfs(mount.source).f_flag
        rules = list(_device_rules(mount))
    except OSError:  # The executor reports a missing source, with the mount point.
        return Volume(mount, source)
    return Volume(mount, source, [name for name in _FLAGS if host_flags & _FLAGS[name]], rules)


def _device_rules(mount: Mount) -> Iterator[Json]:
    """Return the device cgroup rules that allow access to the devices in a mount.

    Only devices from drivers, block volumes and the host's /dev are allowed. Any other device node
    may have been created by a container and then mounted with `subPath`.
    """
    is_in_dev = f"{mount.source}/".startswith("/dev/") and not mount.source.startswith("/dev/shm")
    if not (mount.is_device or is_in_dev):
        return
    access = "r" if mount.is_device and mount.read_only else "rw"
    for device in devices.find(os.path.realpath(mount.source), skipped=["shm"], follows_links=True):
        numbers = {"major": device.major, "minor": device.minor}
        yield {"allow": True, "type": device.kind, **numbers, "access": access}
