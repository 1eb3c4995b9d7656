"""Manages host mounts and loop devices. These functions block, and raise OSError on failure."""

from __future__ import annotations

import errno
import os
import subprocess
from collections.abc import Iterable, Sequence

from actors import process_files, state_files
from cluster.engine.system import capabilities, host_mounts, linux
from cluster.engine.system.host import find_program

_TIMEOUT_S = 120.0
_CAP_SYS_RESOURCE = 24
BUSY_LATER = linux.MNT_DETACH
"""Lazy unmount: a busy mount disappears immediately and is freed after its last user."""


FILE_SYSTEMS = ("ext4", "xfs")
_BLANK = 2
"""The exit code of blkid for a device without a file system."""


def can_mount() -> bool:
    """Whether this process may mount. Root in an unprivileged container may not."""
    return os.geteuid() == 0 and "SYS_ADMIN" in capabilities.available()


def is_mounted(path: str) -> bool:
    return any(point == path for point, _ in host_mounts.mounts())


def below(path: str) -> list[str]:
    """Return the mount points at and below a path, innermost first."""
    inside = path.rstrip("/") + "/"
    points = [point for point, _ in host_mounts.mounts()]
    return [point for point in reversed(points) if point == path or point.startswith(inside)]


def unmount(path: str) -> None:
    """Unmount everything at and below a path."""
    for point in below(path):
        linux.unmount(point, BUSY_LATER)


def bind(source: str, target: str) -> None:
    linux.mount(source, target, flags=linux.MS_BIND | linux.MS_REC)


def tmpfs(target: str, size_bytes: int | None) -> None:
    options = "mode=1777" + (f",size={size_bytes}" if size_bytes is not None else "")
    linux.mount("tmpfs", target, "tmpfs", options=options)


def run(*command: str, good: Sequence[int] = (0,)) -> str:
    """Run a program and return its output. Raises OSError if its exit code is not in `good`."""
    program = find_program(command[0])
    if program is None:
        raise OSError(errno.ENOENT, f"{command[0]} is not installed on this node")
    try:
        done = subprocess.run(
            [program, *command[1:]],
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            stdin=subprocess.DEVNULL,
        )
    except subprocess.TimeoutExpired:
        text = f"{command[0]} did not exit within {_TIMEOUT_S:.0f} s"
        raise TimeoutError(errno.ETIMEDOUT, text) from None
    if done.returncode not in good:
        said = (done.stderr or done.stdout).strip()
        raise OSError(errno.EIO, f"{command[0]}: {said or f'exit code {done.returncode}'}")
    return done.stdout.strip()


def can_loop() -> bool:
    """Whether this host can use files as block devices and file systems."""
    programs = ("losetup", "mkfs.ext4", "e2fsck", "resize2fs", "mount")
    may = os.geteuid() == 0 and os.access("/dev/loop-control", os.R_OK | os.W_OK)
    return may and all(map(find_program, programs))


def loop_devices(image: str) -> Sequence[str]:
    """Return the loop devices that are backed by a file."""
    listed = run("losetup", "--noheadings", "--output", "NAME", "--associated", image)
    return listed.split()


def attach_loop(image: str) -> str:
    """Return a loop device for a file, attaching one if needed."""
    found = loop_devices(image)
    return found[0] if found else run("losetup", "--find", "--show", image)


def detach_loops(image: str) -> None:
    for device in loop_devices(image) if os.path.exists(image) else ():
        run("losetup", "--detach", device)


def make_image(image: str, size_bytes: int, *, formatted: bool) -> None:
    """Atomically create a sparse file, with an empty ext4 file system if `formatted`."""
    new = image + ".new"
    with open(new, "wb") as file:
        os.chmod(new, 0o600)
        file.truncate(size_bytes)
    if formatted:
        run("mkfs.ext4", "-q", "-F", "-m", "0", new)
    state_files.publish(new, image)


def mount_device(device: str, target: str, kind: str = "", options: Iterable[str] = ()) -> None:
    """Mount a block device. A blank device is first formatted as `kind`, by default ext4."""
    if is_mounted(target):
        return
    found = run("blkid", "-p", "-s", "TYPE", "-o", "value", device, good=(0, _BLANK))
    kind = kind or found or FILE_SYSTEMS[0]
    if not found and kind not in FILE_SYSTEMS:
        raise OSError(errno.EINVAL, f"no file system {kind} here: {' or '.join(FILE_SYSTEMS)}")
    if not found:
        run(f"mkfs.{kind}", *(("-q", "-m", "0") if kind == "ext4" else ("-q",)), device)
    os.makedirs(target, exist_ok=True)
    run("mount", "-t", kind, "-o", ",".join(["defaults", *options]), device, target)


def mount_image(image: str, target: str) -> None:
    """Mount an image file. Its loop device is freed on unmount (autoclear)."""
    run("mount", "-t", "ext4", "-o", "loop,nosuid,nodev", image, target)


def can_grow_mounted() -> bool:
    """Whether this process has CAP_SYS_RESOURCE, which online resizing requires."""
    effective = int(process_files.read_status("/proc/self/status")[b"CapEff"], 16)
    return bool(effective >> _CAP_SYS_RESOURCE & 1)


def formatted_bytes(image: str) -> int:
    """Return the size of an image's ext4 file system from its superblock."""
    with open(image, "rb") as file:
        file.seek(1024)
        head = file.read(28)
    blocks, shift = int.from_bytes(head[4:8], "little"), int.from_bytes(head[24:28], "little")
    return blocks << (10 + shift)


def grow_image(image: str, size_bytes: int) -> None:
    """Grow an image file, its loop devices and its file system, online or offline.

    Raises OSError (EBUSY) if it is in use and cannot grow online.
    """
    if os.path.getsize(image) < size_bytes:
        os.truncate(image, size_bytes)
    if formatted_bytes(image) >= size_bytes:
        return
    devices = loop_devices(image)
    if not devices:
        run("e2fsck", "-f", "-p", image, good=(0, 1))  # 1 means that errors were fixed.
        run("resize2fs", image)
        return
    if not can_grow_mounted():
        raise OSError(errno.EBUSY, "this node cannot grow a file system while a pod uses it")
    for device in devices:
        run("losetup", "--set-capacity", device)
        run("resize2fs", device)


def grow_device(image: str, size_bytes: int) -> None:
    if os.path.getsize(image) < size_bytes:
        os.truncate(image, size_bytes)
    for device in loop_devices(image):
        run("losetup", "--set-capacity", device)
