"""Applies the mounts of `config.json`, for the built-in executor.

Mount points are resolved by `paths` and used by descriptor, never by name. The built-in executor
has no device cgroup: it denies devices by mounting every writable directory with `nodev`.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterable, Iterator

from cluster.engine.executors.bundle import Json
from cluster.engine.system import linux, paths

DEVICES = {
    "null": (1, 3),
    "zero": (1, 5),
    "full": (1, 7),
    "random": (1, 8),
    "urandom": (1, 9),
    "tty": (5, 0),
}
LINKS = {
    "fd": "/proc/self/fd",
    "stdin": "/proc/self/fd/0",
    "stdout": "/proc/self/fd/1",
    "stderr": "/proc/self/fd/2",
    "ptmx": "pts/ptmx",
}
_FLAGS = {
    "ro": linux.MS_RDONLY,
    "nosuid": linux.MS_NOSUID,
    "nodev": linux.MS_NODEV,
    "noexec": linux.MS_NOEXEC,
}
_PROPAGATION = {"rprivate": linux.MS_PRIVATE, "rslave": linux.MS_SLAVE, "rshared": linux.MS_SHARED}
_REPLACEABLE_IN_PROC = (
    "cpuinfo diskstats meminfo stat swaps uptime loadavg slabinfo sys/kernel/ns_last_pid "
    "sys/crypto/fips_enabled"
)
"""The files that runc lets a volume replace, for lxcfs and similar programs."""


def detach_all(config: Json) -> list[int]:
    """Create all of a container's mounts as detached mounts.

    This resolves every mount source before the first mount is attached.
    """
    trees = []
    for mount in config["mounts"]:
        with _explained(mount):
            if mount["type"] == "bind":
                trees.append(linux.clone_mount(mount["source"]))
            else:
                options = [each for each in mount["options"] if each not in _FLAGS]
                later = linux.MS_RDONLY if mount["type"] == "tmpfs" else 0
                trees.append(linux.new_mount(mount["type"], _flags(mount) & ~later, options))
    return trees


def attach_all(root: int, config: Json, trees: list[int]) -> None:
    """Attach the detached mounts in `trees` at their mount points in the container's root.

    `trees` is the result of `detach_all`. Raises OSError.
    """
    all_devices = config["linux"]["resources"]["devices"][0]["allow"]
    for mount, tree in zip(config["mounts"], trees, strict=True):
        with _explained(mount):
            _attach(root, tree, mount["destination"], mount["type"])
            if mount["type"] == "bind":
                _apply_bind_options(tree, mount)
            elif mount["destination"] == "/dev":
                _populate_dev(root, tree)
                _add_devices(root, tree, config["linux"].get("devices", ()))
                if not all_devices:
                    linux.add_mount_flags(tree, linux.MS_NODEV)
    for mount, tree in zip(config["mounts"], trees, strict=True):
        # A tmpfs becomes read-only last, because mount points are created in it.
        if mount["type"] == "tmpfs" and "ro" in mount["options"]:
            linux.add_mount_flags(tree, linux.MS_RDONLY)
        os.close(tree)


@contextlib.contextmanager
def _explained(mount: Json) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        text = f'error mounting "{mount["source"]}" to rootfs at "{mount["destination"]}"'
        raise OSError(f"{text}: {error.strerror or error}") from None


def _flags(mount: Json) -> int:
    return sum(flag for name, flag in _FLAGS.items() if name in mount["options"])


def _attach(root: int, tree: int, destination: str, kind: str) -> None:
    is_directory = stat.S_ISDIR(os.fstat(tree).st_mode)
    with paths.resolve(root, destination, "directory" if is_directory else "file") as target:
        _check_mount_point(target.path, destination, kind)
        linux.attach_mount(tree, target.descriptor)


def _check_mount_point(path: str, destination: str, kind: str) -> None:
    """Refuse mounts that would hide the root or /proc, whose protection depends on their paths."""
    if kind in ("proc", "sysfs"):
        if path != destination:
            raise OSError("it must be mounted on an ordinary directory, not on a link")
    elif path == "/":
        raise OSError("the mount point is the container's root")
    elif f"{path}/".startswith("/proc/") and path[6:] not in _REPLACEABLE_IN_PROC.split():
        raise OSError(f'"{path}" cannot be mounted because it is inside /proc')


def _apply_bind_options(tree: int, mount: Json) -> None:
    options = mount["options"]
    for name in _PROPAGATION.keys() & options:
        linux.mount("", linux.path_of(tree), flags=linux.MS_REC | _PROPAGATION[name])
    if flags := _flags(mount):
        linux.add_mount_flags(tree, flags)
    if "nodev" in options:
        with contextlib.suppress(OSError):  # Before Linux 5.12, only the top mount can be changed.
            linux.restrict(tree, linux.ATTR_NODEV)
    if "rro" in options:
        linux.restrict(tree, linux.ATTR_RDONLY)


def _populate_dev(root: int, dev: int) -> None:
    """Create the standard devices, each as a separate mount so that `nodev` does not apply.

    New device nodes are created where possible, because root in the container could chmod the
    host's nodes if they were bind-mounted.
    """
    for name, numbers in DEVICES.items():
        try:
            os.mknod(name, stat.S_IFCHR, os.makedev(*numbers), dir_fd=dev)
            os.chmod(name, 0o666, dir_fd=dev)
            source = f"{linux.path_of(dev)}/{name}"
        except PermissionError:  # In a user namespace, where the host's nodes are safe.
            source = f"/dev/{name}"
        _bind(root, source, f"/dev/{name}")
    for name, target in LINKS.items():
        os.symlink(target, name, dir_fd=dev)
    if os.path.exists("/proc/kcore"):
        os.symlink("/proc/kcore", "core", dir_fd=dev)


def _add_devices(root: int, dev: int, devices: Iterable[Json]) -> None:
    """Give a privileged container the host's devices. `dev` is its new /dev, without volumes."""
    for device in devices:
        path = linux.path_of(dev) + device["path"].removeprefix("/dev")
        if os.path.lexists(path):
            continue
        os.makedirs(os.path.dirname(path), exist_ok=True)
        kind = stat.S_IFBLK if device["type"] == "b" else stat.S_IFCHR
        try:
            os.mknod(path, kind, os.makedev(device["major"], device["minor"]))
            os.chmod(path, device["fileMode"])
            os.chown(path, device["uid"], device["gid"])
        except PermissionError:  # A user namespace can only use the host's own nodes.
            with contextlib.suppress(FileNotFoundError):  # The device was just unplugged.
                _bind(root, device["path"], device["path"])


def _bind(root: int, source: str, destination: str) -> None:
    tree = linux.clone_mount(source)
    _attach(root, tree, destination, "bind")
    os.close(tree)


def bind_console(root: int, terminal: int) -> None:
    _bind(root, linux.path_of(terminal), "/dev/console")


def protect(root: int, config: Json) -> None:
    """Apply `readonlyPaths`, `maskedPaths` and `root.readonly`."""
    for target in _existing(root, config["linux"]["readonlyPaths"]):
        tree = linux.clone_mount(linux.path_of(target))
        linux.attach_mount(tree, target)
        linux.add_mount_flags(tree, linux.MS_RDONLY)
        os.close(tree)
    null = paths.open_null(root)
    for target in _existing(root, config["linux"]["maskedPaths"]):
        if stat.S_ISDIR(os.fstat(target).st_mode):
            tree = linux.new_mount("tmpfs", linux.MS_RDONLY)
        else:
            tree = linux.clone_mount(linux.path_of(null))
        linux.attach_mount(tree, target)
        os.close(tree)
    os.close(null)
    if config["root"]["readonly"]:
        linux.add_mount_flags(root, linux.MS_RDONLY)


def _existing(root: int, names: list[str]) -> Iterator[int]:
    for name in names:
        with contextlib.suppress(FileNotFoundError), paths.resolve(root, name) as found:
            if found.path == "/":
                raise OSError(errno.EINVAL, "a protected path is a link to the root", name)
            yield found.descriptor


def pivot(root: int) -> None:
    """Make `root` the root of this mount namespace, and detach all mounts of the host."""
    with paths.directory("/") as old:
        os.fchdir(root)
        linux.pivot_root(".", ".")
        os.fchdir(old)
    # Otherwise the unmount would propagate to the host through bidirectional volumes.
    linux.mount("", ".", flags=linux.MS_REC | linux.MS_SLAVE)
    linux.unmount(".", linux.MNT_DETACH)
    os.chdir("/")


def link_mounts(folder: str, config: Json) -> None:
    """Expose volumes as symlinks below `folder`/mounts, for a container with no mount namespace."""
    top = os.path.join(folder, "mounts")
    os.makedirs(top, exist_ok=True)
    for mount in config["mounts"]:
        link = top + os.path.normpath(mount["destination"])
        os.makedirs(os.path.dirname(link), exist_ok=True)
        if not os.path.lexists(link):
            os.symlink(mount["source"], link)
