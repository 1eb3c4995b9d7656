"""A FUSE file system that forwards every operation to the root directory, subject to `IoRules`.

Nothing is cached: a write is in the real file before the client gets its response. The process
must be confined to the volume, because paths come from the container.
"""

from __future__ import annotations

import contextlib
import ctypes
import ctypes.util
import os
from collections.abc import Iterator
from fcntl import F_GETLK, F_UNLCK
from typing import Any

os.environ["FUSE_LIBRARY_NAME"] = "fuse3"  # The bindings would prefer libfuse 2.
import mfusepy

from cluster.kubelet.faults.helpers.file_locks import FLOCK, FileLocks
from cluster.kubelet.faults.helpers.io_rules import NUMBERS, TIMES, IoRules
from cluster.kubelet.runtimes.helpers import linux

_libc = ctypes.CDLL(None, use_errno=True)
_libfuse = ctypes.CDLL(ctypes.util.find_library("fuse3"))
# libc would load this library on demand to stop a thread, and by then from the container's volume.
_libgcc = ctypes.CDLL("libgcc_s.so.1")

_THREADS_MAX = 256
_AT_FDCWD, _AT_SYMLINK_NOFOLLOW = -100, 0x100
_STATVFS = "bsize frsize blocks bfree bavail files ffree favail flag namemax"

File = str | int
"""A path, or the descriptor of an open file."""


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _not_following(file: File) -> dict[str, Any]:
    return {"follow_symlinks": False} if isinstance(file, str) else {}


class Passthrough:
    """The FUSE operations that mfusepy calls. `info` is libfuse's `fuse_file_info`."""

    use_ns = True

    def __init__(self, rules: IoRules, own_descriptors: int) -> None:
        self._rules = rules
        self._locks = FileLocks(own_descriptors, lambda: bool(_libfuse.fuse_interrupted()))
        self._paths: dict[int, str] = {}

    def init_with_config(self, _connection: Any, config: Any) -> None:
        config.entry_timeout = config.attr_timeout = config.negative_timeout = 0
        # Without `hard_remove`, libfuse replaces an open file in two steps, and could lose it.
        config.direct_io = config.use_ino = config.hard_remove = config.nullpath_ok = 1

    def _begin(self, method: str, file: File) -> str:
        """Apply the fault rules, switch to the calling user's IDs, and return the file's path."""
        path = file if isinstance(file, str) else self._paths[file]
        self._rules.before(method, path)
        linux.set_file_owner(*mfusepy.fuse_get_context()[:2])
        return path

    def getattr(self, path: str, info: Any) -> dict[str, int]:
        file = path if info is None else info.fh
        path = self._begin("getattr", file)
        found = os.stat(file, **_not_following(file))
        status = {f"st_{n}": getattr(found, f"st_{n}") for n in (*NUMBERS, "mode", "blksize")}
        status |= {f"st_{name}": getattr(found, f"st_{name}_ns") for name in TIMES}
        return self._rules.status(path, status)

    def readlink(self, path: str) -> str:
        return os.readlink(self._begin("readlink", path))

    def mknod(self, path: str, mode: int, device: int) -> None:
        os.mknod(self._begin("mknod", path), mode, device)

    def mkdir(self, path: str, mode: int) -> None:
        os.mkdir(self._begin("mkdir", path), mode)

    def unlink(self, path: str) -> None:
        os.unlink(self._begin("unlink", path))

    def rmdir(self, path: str) -> None:
        os.rmdir(self._begin("rmdir", path))

    def symlink(self, path: str, target: str) -> None:
        os.symlink(target, self._begin("symlink", path))

    def link(self, path: str, existing: str) -> None:
        os.link(existing, self._begin("link", path), follow_symlinks=False)

    def rename(self, old: str, new: str, flags: int) -> None:
        self._begin("rename", old)
        _check(_libc.renameat2(_AT_FDCWD, os.fsencode(old), _AT_FDCWD, os.fsencode(new), flags))
        for descriptor, path in self._paths.copy().items():
            if f"{path}/".startswith(f"{old}/"):
                self._paths[descriptor] = new + path.removeprefix(old)

    def chmod(self, file: File, mode: int) -> None:
        self._begin("setattr", file)
        os.chmod(file, mode)

    def chown(self, file: File, uid: int, gid: int) -> None:
        self._begin("setattr", file)
        os.chown(file, uid, gid, **_not_following(file))

    def truncate(self, file: File, length: int) -> None:
        self._begin("setattr", file)
        os.truncate(file, length)

    def utimens(self, file: File, times: Any) -> None:
        self._begin("setattr", file)
        if isinstance(file, int):
            _check(_libc.futimens(file, times))
        else:
            _check(_libc.utimensat(_AT_FDCWD, os.fsencode(file), times, _AT_SYMLINK_NOFOLLOW))

    def _open(self, method: str, path: str, flags: int, mode: int = 0) -> int:
        descriptor = os.open(self._begin(method, path), flags & ~os.O_DIRECT | os.O_NOFOLLOW, mode)
        self._paths[descriptor] = path
        return descriptor

    def open(self, path: str, info: Any) -> None:
        info.fh = self._open("open", path, info.flags)

    def create(self, path: str, mode: int, info: Any) -> None:
        info.fh = self._open("create", path, info.flags | os.O_CREAT, mode)

    def read(self, _path: None, size: int, offset: int, info: Any) -> bytes:
        path = self._begin("read", info.fh)
        return self._rules.data("read", path, os.pread(info.fh, size, offset))

    def write(self, _path: None, data: bytes, offset: int, info: Any) -> int:
        path = self._begin("write", info.fh)
        return os.pwrite(info.fh, self._rules.data("write", path, data), offset)

    def fallocate(self, _path: None, mode: int, offset: int, size: int, info: Any) -> None:
        self._begin("write", info.fh)
        _check(_libc.fallocate(info.fh, mode, ctypes.c_int64(offset), ctypes.c_int64(size)))

    def flush(self, _path: None, info: Any) -> None:
        self._begin("flush", info.fh)
        os.close(os.dup(info.fh))

    def fsync(self, _path: None, only_data: int, info: Any) -> None:
        self._begin("fsync", info.fh)
        (os.fdatasync if only_data else os.fsync)(info.fh)

    def release(self, _path: None, info: Any) -> None:
        self._locks.release(info.fh)
        self.releasedir(None, info.fh)

    def lock(self, _path: None, info: Any, command: int, lock: Any) -> None:
        request = ctypes.string_at(lock, FLOCK.size)
        if FLOCK.unpack(request)[0] != F_UNLCK:
            self._begin("getlk" if command == F_GETLK else "setlk", info.fh)
        result = self._locks.posix(info.fh, info.lock_owner, command, request)
        ctypes.memmove(lock, result, FLOCK.size)

    def flock(self, file: int, operation: int) -> None:
        self._locks.flock(file, operation)

    def opendir(self, path: str) -> int:
        return self._open("opendir", path, os.O_RDONLY | os.O_DIRECTORY)

    def readdir(self, _path: None, directory: int) -> Iterator[tuple[str, dict[str, int], int]]:
        self._begin("readdir", directory)
        for name in (".", "..", *os.listdir(directory)):
            status = {"st_mode": 0, "st_ino": 1}
            with contextlib.suppress(OSError):
                found = os.stat(name, dir_fd=directory, follow_symlinks=False)
                status = {"st_mode": found.st_mode, "st_ino": found.st_ino}
            yield name, status, 0

    def fsyncdir(self, _path: None, _only_data: int, directory: int) -> None:
        self._begin("fsyncdir", directory)
        os.fsync(directory)

    def releasedir(self, _path: None, directory: int) -> None:
        del self._paths[directory]
        os.close(directory)

    def statfs(self, path: str) -> dict[str, int]:
        self._begin("statfs", path)
        found = os.statvfs("/")
        return {f"f_{name}": getattr(found, f"f_{name}") for name in _STATVFS.split()}

    def setxattr(self, path: str, name: str, value: bytes, flags: int) -> None:
        os.setxattr(self._begin("setxattr", path), name, value, flags, follow_symlinks=False)

    def getxattr(self, path: str, name: str) -> bytes:
        if name != "security.capability":  # The kernel reads this one for itself, before writes.
            self._begin("getxattr", path)
        return os.getxattr(path, name, follow_symlinks=False)

    def listxattr(self, path: str) -> list[str]:
        return os.listxattr(self._begin("listxattr", path), follow_symlinks=False)

    def removexattr(self, path: str, name: str) -> None:
        os.removexattr(self._begin("removexattr", path), name, follow_symlinks=False)


def _file(path: bytes, info: Any) -> File:
    return int(info.contents.fh) if info else os.fsdecode(path)


class _Bindings(mfusepy.FUSE):  # type: ignore[misc]
    """Extends mfusepy to pass on arguments it drops: file handles, rename flags and UTIME_OMIT."""

    operations: Passthrough

    def rename_fuse_3(self, old: bytes, new: bytes, flags: int) -> None:
        self.operations.rename(os.fsdecode(old), os.fsdecode(new), flags)

    def chmod_fuse_3(self, path: bytes, mode: int, info: Any) -> None:
        self.operations.chmod(_file(path, info), mode)

    def chown_fuse_3(self, path: bytes, uid: int, gid: int, info: Any) -> None:
        uid, gid = (-1 if each == 2**32 - 1 else each for each in (uid, gid))
        self.operations.chown(_file(path, info), uid, gid)

    def truncate_fuse_3(self, path: bytes, length: int, info: Any) -> None:
        self.operations.truncate(_file(path, info), length)

    def utimens_fuse_3(self, path: bytes, times: Any, info: Any) -> None:
        self.operations.utimens(_file(path, info), times)

    def flock(self, _path: None, info: Any, operation: int) -> None:
        self.operations.flock(info.contents.fh, operation)


def serve(device: int, operations: Passthrough) -> None:
    """Serve a mounted /dev/fuse until it is unmounted and its last file is closed."""
    has_limit = (mfusepy.fuse_version_major, mfusepy.fuse_version_minor) >= (3, 12)
    options = dict.fromkeys(("max_threads", "max_idle_threads"), _THREADS_MAX) if has_limit else {}
    _Bindings(operations, f"/dev/fd/{device}", raw_fi=True, foreground=True, **options)
