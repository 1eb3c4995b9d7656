"""Finds driver sockets in a directory."""

from __future__ import annotations

import os

Socket = tuple[str, int, int]
"""A socket's path, inode and modification time. A restarted driver creates a new file."""


_PATH_SIZE_BYTES_MAX = 107


def listed(folder: str) -> set[Socket]:
    names = os.listdir(folder) if os.path.isdir(folder) else []
    paths = (os.path.join(folder, name) for name in names if _is_socket(name))
    return {(path, *found) for path in paths if (found := _file(path)) is not None}


def _is_socket(name: str) -> bool:
    return name.endswith(".sock") and not name.startswith(".")


def _file(path: str) -> tuple[int, int] | None:
    """Return a file's inode and modification time, or None for a dangling link."""
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns


class SocketAddress:
    """An address for connecting to a socket.

    The kernel limits socket paths to 107 bytes, so a longer path is reached through an open
    descriptor of its directory.
    """

    def __init__(self, path: str) -> None:
        self._folder: int | None = None
        self.path = path
        if len(os.fsencode(path)) > _PATH_SIZE_BYTES_MAX:
            self._folder = os.open(os.path.dirname(path), os.O_PATH | os.O_CLOEXEC)
            self.path = f"/proc/self/fd/{self._folder}/{os.path.basename(path)}"

    def close(self) -> None:
        if self._folder is not None:
            os.close(self._folder)
            self._folder = None
