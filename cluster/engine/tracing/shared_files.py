"""Copy-on-write for the files of a container's root that are hard links to its image's layers."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
from collections.abc import Mapping
from typing import Any

from cluster.engine.tracing.threads import error


class SharedFiles:
    def __init__(self, settings: Mapping[str, Any], lock_path: str) -> None:
        self.inodes = frozenset(settings["shared_inodes"])
        self._root, self._lock_path = os.fsencode(os.path.realpath(settings["root"])), lock_path
        self._device = os.stat(self._root).st_dev

    def contains(self, status: os.stat_result) -> bool:
        return status.st_ino in self.inodes and status.st_dev == self._device

    def copy_in_place(self, path: bytes) -> None:
        """Replace a shared file with a private copy. Raises OSError."""
        if not path.startswith(self._root + b"/"):
            raise error(errno.EROFS)
        with open(self._lock_path, "wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # Each exec command has a tracer of its own.
            if not self.contains(os.lstat(path)):
                return
            copy, parent = self._root + b".copy", os.stat(os.path.dirname(path))
            try:
                shutil.copy2(os.fsdecode(path), os.fsdecode(copy))
                os.rename(copy, path)
            finally:
                with contextlib.suppress(FileNotFoundError):
                    os.unlink(copy)
            os.utime(os.path.dirname(path), ns=(parent.st_atime_ns, parent.st_mtime_ns))
