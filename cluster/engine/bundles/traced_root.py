"""Prepares the root of a container for `executors.traced` or proot. All calls block."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Sequence

from cluster.engine.bundles import isolation, root_copies
from cluster.engine.cgroups import views
from cluster.engine.executors import filesystem, rootfs
from cluster.engine.executors.bundle import ROOTFS, Json
from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.engine.sandboxes import pod_directories
from cluster.engine.system import paths


def create(
    folder: str,
    pod_folder: str,
    spec: ContainerSpec,
    record: Json,
    image_volumes: Sequence[str],
    cwd: str,
) -> Json:
    """Create a container's root, and return it with the mounts for the tracer. Raises OSError."""
    if spec.app_armor.name and not spec.privileged:
        raise OSError("AppArmor profiles do not work without namespaces: remove `appArmorProfile`")
    root = pod_directories.create_short(pod_folder)
    os.symlink(root, os.path.join(folder, ROOTFS))
    mounts = [*_system_mounts(spec, pod_folder), *spec.mounts]
    shared_inodes: set[int] = set()
    if system := record.get("system"):
        rootfs.create_skeleton(root, system)
        mounts[:0] = [
            Mount(each, each, read_only=True) for each in filter(os.path.exists, system["mounts"])
        ]
    else:
        shared_inodes = root_copies.create(
            folder, record["layers"], shares_files="proot" not in record
        )
    with paths.directory(root) as descriptor:
        _create_device_links(descriptor)
        bindings = {_create_mount_point(descriptor, each): each for each in mounts}
        with contextlib.suppress(OSError):  # The container's user may not be able to create it.
            _create_mount_point(descriptor, Mount(root, cwd))
        writable = [
            root + _create_mount_point(descriptor, Mount(root, each)) for each in image_volumes
        ]
    writable.append(f"{root}/dev")  # With namespaces, it is a mount of its own.
    writable += [each.source for each in bindings.values() if not each.read_only]
    return {
        "root": root,
        "bindings": {target: mount.source for target, mount in bindings.items()},
        "writable": writable if spec.read_only_root else [root, *writable],
        "read_only": [target for target, mount in bindings.items() if mount.read_only],
        "shared_inodes": sorted(shared_inodes),
        "capabilities": sorted(isolation.capabilities_of(spec)),
        "aliases": os.path.dirname(pod_directories.shared_memory(pod_folder)),
    }


def _system_mounts(spec: ContainerSpec, pod_folder: str) -> Iterator[Mount]:
    devices = [f"/dev/{name}" for name in (*filesystem.DEVICES, "pts", "ptmx")]
    for path in filter(os.path.exists, ["/proc", "/sys", *devices]):
        yield Mount(path, path, read_only=path == "/sys")
    on_host = spec.sandbox is not None and spec.sandbox.host_ipc
    yield Mount("/dev/shm" if on_host else pod_directories.shared_memory(pod_folder), "/dev/shm")


def _create_device_links(root: int) -> None:
    with paths.resolve(root, "/dev", "directory") as dev:
        if dev.path != "/dev":
            raise OSError("the image's /dev must be a directory, not a link")
        for name in filesystem.LINKS.keys() - {"ptmx"}:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(name, dir_fd=dev.descriptor)
            os.symlink(filesystem.LINKS[name], name, dir_fd=dev.descriptor)


def _create_mount_point(root: int, mount: Mount) -> str:
    """Create a mount point in the container's root, and return its path without links."""
    if mount.source.startswith(f"{views.TOP}/") and mount.target.startswith(views.TOP):
        return mount.target  # The container's cgroup is created after its bundle.
    if not os.path.exists(mount.source):
        raise OSError(
            f'error mounting "{mount.source}" to rootfs at "{mount.target}": no such file'
        )
    kind: paths.Create = "directory" if os.path.isdir(mount.source) else "file"
    with paths.resolve(root, mount.target, kind) as target:
        return target.path
