"""Safely resolves untrusted paths inside a container's root, using file descriptors.

The kernel is never asked to follow a symlink. Each link is read as text and resolved against the
root, so `..`, absolute links and the magic links in /proc cannot escape it.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Iterator
from typing import Literal, NamedTuple

Create = Literal["", "directory", "file"]

_STEP = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
_LINKS_MAX = 40
_NULL_DEVICE = os.makedev(1, 3)


class ResolvedPath(NamedTuple):
    descriptor: int
    """Opened with O_PATH."""
    path: str
    """Absolute within the root, without links."""


@contextlib.contextmanager
def resolve(root: int, path: str, create: Create = "") -> Iterator[ResolvedPath]:
    """Open `path` below `root`. With `create`, create missing components. Raises OSError."""
    opened: list[tuple[str, int]] = []
    try:
        try:
            _walk(root, path, create, opened)
        except OSError as error:
            raise OSError(error.errno, error.strerror, path) from None
        last = opened[-1][1] if opened else root
        yield ResolvedPath(last, "/" + "/".join(name for name, _ in opened))
    finally:
        for _, descriptor in opened:
            os.close(descriptor)


def _walk(root: int, path: str, create: Create, opened: list[tuple[str, int]]) -> None:
    remaining, links = _components(path), 0
    while remaining:
        name = remaining.pop()
        if name == "..":
            if opened:
                os.close(opened.pop()[1])
            continue
        missing: Create = "directory" if create and remaining else create
        descriptor = _open(opened[-1][1] if opened else root, name, missing)
        opened.append((name, descriptor))
        if not stat.S_ISLNK(os.fstat(descriptor).st_mode):
            continue
        links += 1
        if links > _LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
        target = os.readlink("", dir_fd=descriptor)
        for _ in range(len(opened) if target.startswith("/") else 1):
            os.close(opened.pop()[1])
        remaining += _components(target)


def _components(path: str) -> list[str]:
    """Split a path into a stack with the first component on top."""
    return [name for name in reversed(path.split("/")) if name not in ("", ".")]


def _open(parent: int, name: str, create: Create) -> int:
    try:
        return os.open(name, _STEP, dir_fd=parent)
    except FileNotFoundError:
        if not create:
            raise
    with contextlib.suppress(FileExistsError):
        if create == "directory":
            os.mkdir(name, 0o755, dir_fd=parent)
        else:
            os.mknod(name, stat.S_IFREG | 0o644, dir_fd=parent)
    return os.open(name, _STEP, dir_fd=parent)


@contextlib.contextmanager
def directory(path: str) -> Iterator[int]:
    """Open a trusted directory, to be used as a root."""
    descriptor = os.open(path, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def reopen(root: int, found: ResolvedPath, flags: int) -> int:
    """Open a resolved file for I/O, without using /proc, which a container could have replaced."""
    parent, name = os.path.split(found.path)
    with resolve(root, parent) as above:
        flags |= os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
        descriptor = os.open(name, flags, dir_fd=above.descriptor)
    if not os.path.sameopenfile(descriptor, found.descriptor):
        os.close(descriptor)
        raise OSError(errno.ESTALE, "replaced while it was being opened", found.path)
    os.set_blocking(descriptor, True)
    return descriptor


def read_text(root: int, path: str, size_bytes_max: int) -> str:
    """Read a regular file. Return "" if the path is missing or is not a regular file."""
    with contextlib.suppress(OSError), resolve(root, path) as found:
        status = os.fstat(found.descriptor)
        if stat.S_ISREG(status.st_mode) and status.st_size:  # Files in /proc have no size.
            with os.fdopen(reopen(root, found, os.O_RDONLY), "rb") as file:
                return file.read(size_bytes_max).decode(errors="replace")
    return ""


def open_null(root: int) -> int:
    """Open the container's /dev/null. Raises OSError if a volume or a process has replaced it."""
    with resolve(root, "/dev/null") as found:
        status = os.fstat(found.descriptor)
        if not stat.S_ISCHR(status.st_mode) or status.st_rdev != _NULL_DEVICE:
            raise OSError(errno.ENODEV, "not the null device", "/dev/null")
        return reopen(root, found, os.O_RDWR)
