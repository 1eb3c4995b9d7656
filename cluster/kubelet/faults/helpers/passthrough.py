"""A FUSE file system that forwards every operation to the root directory, subject to `IoRules`.

A write is in the real file before the client gets its response. Reads use the kernel's page cache,
without which a shared `mmap` fails. Before each `read` call, the kernel validates that cache by a
`getattr` with the file's handle, so the rules for reads are applied there.

The process must be confined to the volume, because paths come from the container.
"""

from __future__ import annotations

import contextlib
import ctypes
import ctypes.util
import os
import random
import threading
from collections.abc import Iterator
from fcntl import F_GETFL, F_GETLK, F_UNLCK, fcntl
from typing import Any

os.environ["FUSE_LIBRARY_NAME"] = "fuse3"  # The bindings would prefer libfuse 2.
import mfusepy

from cluster.engine.system import linux
from cluster.kubelet.faults.helpers.file_locks import FLOCK, FileLocks
from cluster.kubelet.faults.helpers.io_rules import NUMBERS, TIMES, IoRules

_libc = ctypes.CDLL(None, use_errno=True)
_libfuse = ctypes.CDLL(ctypes.util.find_library("fuse3"))
# libc would load this library on demand to stop a thread, and by then from the container's volume.
_libgcc = ctypes.CDLL("libgcc_s.so.1")

_THREADS_MAX = 256
_AT_FDCWD, _AT_SYMLINK_NOFOLLOW = -100, 0x100
_STATVFS = "bsize frsize blocks bfree bavail files ffree favail flag namemax"
_BLOCK_BYTES = 4096
_RENAME_EXCHANGE, _FALLOC_PUNCH_HOLE = 2, 2
_HIDDEN = "/.fuse_hidden"
"""libfuse renames a file to this prefix if the file is deleted or replaced while it is open."""

File = str | int
"""A path, or the descriptor of an open file."""


def _check(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _not_following(file: File) -> dict[str, Any]:
    return {"follow_symlinks": False} if isinstance(file, str) else {}


def _space(size_bytes: int) -> int:
    return -(-size_bytes // _BLOCK_BYTES) * _BLOCK_BYTES


def calling_thread() -> int:
    return int(mfusepy.fuse_get_context()[2])


class Passthrough:
    """The FUSE operations that mfusepy calls. `info` is libfuse's `fuse_file_info`."""

    use_ns = True

    def __init__(self, rules: IoRules, own_descriptors: int) -> None:
        self._rules = rules
        self._locks = FileLocks(own_descriptors, lambda: bool(_libfuse.fuse_interrupted()))
        self._paths: dict[int, str] = {}
        self._own_descriptors = own_descriptors
        self._read_from: set[int] = set()
        """The handles on which the client has called `read`."""
        self._next_steps: dict[int, tuple[str, File]] = {}
        """By thread: the call with which libfuse will complete the current operation."""

    def init_with_config(self, _connection: Any, config: Any) -> None:
        config.entry_timeout = config.attr_timeout = config.negative_timeout = 0
        config.use_ino = config.nullpath_ok = 1

    def _begin(self, method: str, file: File) -> str:
        """Apply the fault rules, switch to the calling user's IDs, and return the file's path."""
        path = file if isinstance(file, str) else self._paths[file]
        uid, gid, thread = mfusepy.fuse_get_context()[:3]
        self._next_steps.pop(threading.get_ident(), None)
        if method:
            self._rules.before(method, path, thread)
        linux.set_file_owner(uid, gid)
        return path

    def _expect(self, method: str, file: File) -> None:
        """Exempt the rest of the operation from the rules, so that it cannot fail halfway."""
        self._next_steps[threading.get_ident()] = method, file

    def _is_expected(self, method: str, file: File) -> bool:
        return self._next_steps.get(threading.get_ident()) == (method, file)

    def _resolve(self, file: File) -> File:
        """Replace the hidden name of a deleted file by one of the file's descriptors."""
        if isinstance(file, int) or _HIDDEN not in file:
            return file
        name = file[file.rindex("/") :]
        return next((d for d, path in self._paths.copy().items() if path.endswith(name)), file)

    def getattr(self, path: str, info: Any) -> dict[str, int]:
        file = self._resolve(path if info is None else info.fh)
        is_internal = self._is_expected("getattr", file) or _HIDDEN in str(file)
        is_read = info is not None and not is_internal
        path = self._begin("read" if is_read else "" if is_internal else "getattr", file)
        found = os.stat(file, **_not_following(file))
        status = {f"st_{n}": getattr(found, f"st_{n}") for n in (*NUMBERS, "mode", "blksize")}
        status |= {f"st_{name}": getattr(found, f"st_{name}_ns") for name in TIMES}
        if not is_read:
            if isinstance(file, int) and _HIDDEN in path:
                status["st_nlink"] += 1  # libfuse subtracts the hidden name.
            return self._rules.status(path, status)
        self._read_from.add(info.fh)
        if self._rules.changes_reads(path):  # A new time makes the kernel drop its cache.
            status["st_mtime"] += random.randrange(1, 10**9)
        return status

    def readlink(self, path: str) -> str:
        return os.readlink(self._begin("readlink", path))

    def mknod(self, path: str, mode: int, device: int) -> None:
        os.mknod(self._begin("mknod", path), mode, device)

    def mkdir(self, path: str, mode: int) -> None:
        self._rules.allocate(self._begin("mkdir", path), _BLOCK_BYTES)
        os.mkdir(path, mode)

    def unlink(self, path: str) -> None:
        if _HIDDEN not in path or os.path.lexists(path):
            with self._deleting(self._begin("unlink", path)):
                os.unlink(path)

    @contextlib.contextmanager
    def _deleting(self, path: str) -> Iterator[None]:
        status = os.lstat(path) if os.path.lexists(path) else None
        yield
        if status is not None and status.st_nlink == 1:
            self._rules.allocate(path, -_space(status.st_size))

    def _resize(self, path: str, file: File, size_bytes: int, *, may_shrink: bool = False) -> None:
        """Account for a file's new size. Raises OSError if a fault has filled the volume."""
        if self._rules.free_bytes() is not None:
            growth = _space(size_bytes) - _space(os.stat(file).st_size)
            self._rules.allocate(path, growth if may_shrink else max(0, growth))

    def rmdir(self, path: str) -> None:
        os.rmdir(self._begin("rmdir", path))

    def symlink(self, path: str, target: str) -> None:
        os.symlink(target, self._begin("symlink", path))

    def link(self, path: str, existing: str) -> None:
        os.link(existing, self._begin("link", path), follow_symlinks=False)

    def rename(self, old: str, new: str, flags: int) -> None:
        if _HIDDEN in new and old in self._paths.copy().values():
            self.unlink(old)  # The hidden name stays virtual, so that the client cannot see it.
            self._expect("rename", old)
        else:
            replaces_open_file = self._is_expected("rename", new)
            self._begin("" if replaces_open_file else "rename", old)
            self._rename(
                old, new, flags, is_plain=not (replaces_open_file or flags & _RENAME_EXCHANGE)
            )
        for descriptor, path in self._paths.copy().items():
            if f"{path}/".startswith(f"{old}/"):
                self._paths[descriptor] = new + path.removeprefix(old)

    def _rename(self, old: str, new: str, flags: int, *, is_plain: bool) -> None:
        """Rename a real file. A plain rename is no exchange, and replaces no open file."""
        with self._deleting(new) if is_plain else contextlib.nullcontext():
            _check(_libc.renameat2(_AT_FDCWD, os.fsencode(old), _AT_FDCWD, os.fsencode(new), flags))

    @contextlib.contextmanager
    def _setattr(self, file: File) -> Iterator[File]:
        self._begin("setattr", file := self._resolve(file))
        yield file
        self._expect("getattr", file)

    def chmod(self, file: File, mode: int) -> None:
        with self._setattr(file) as real:
            os.chmod(real, mode)

    def chown(self, file: File, uid: int, gid: int) -> None:
        with self._setattr(file) as real:
            os.chown(real, uid, gid, **_not_following(real))

    def truncate(self, file: File, length: int) -> None:
        with self._setattr(file) as real:
            self._resize(self._begin("", real), real, length, may_shrink=True)
            os.truncate(real, length)

    def utimens(self, file: File, times: Any) -> None:
        with self._setattr(file) as real:
            if isinstance(real, int):
                _check(_libc.futimens(real, times))
            else:
                _check(_libc.utimensat(_AT_FDCWD, os.fsencode(real), times, _AT_SYMLINK_NOFOLLOW))

    def _open(self, method: str, path: str, flags: int, mode: int = 0) -> int:
        self._begin(method, file := self._resolve(path))
        if flags & os.O_TRUNC and method == "open":
            self._resize(path, file, 0, may_shrink=True)
        flags &= ~(os.O_DIRECT | os.O_SYNC)  # The kernel follows a synchronous write by fsync.
        if isinstance(file, int):
            descriptor = os.open(str(file), flags, dir_fd=self._own_descriptors)
        else:
            descriptor = os.open(path, flags | os.O_NOFOLLOW, mode)
        self._paths[descriptor] = path
        return descriptor

    def open(self, path: str, info: Any) -> None:
        info.fh = self._open("open", path, info.flags)

    def create(self, path: str, mode: int, info: Any) -> None:
        info.fh = self._open("create", path, info.flags | os.O_CREAT, mode)
        self._expect("getattr", info.fh)

    def read(self, _path: None, size: int, offset: int, info: Any) -> bytes:
        path = self._begin("" if info.fh in self._read_from else "read", info.fh)
        return self._rules.data("read", path, os.pread(info.fh, size, offset))

    def write(self, _path: None, data: bytes, offset: int, info: Any) -> int:
        path = self._begin("write", info.fh)
        self._resize(path, info.fh, offset + len(data))
        data = self._rules.data("write", path, data)
        if not (info.writepage and fcntl(info.fh, F_GETFL) & os.O_APPEND):
            return self._write(info.fh, data, offset, path)
        # A page of a mapping must not be appended.
        descriptor = os.open(str(info.fh), os.O_WRONLY, dir_fd=self._own_descriptors)
        try:
            return self._write(descriptor, data, offset, path)
        finally:
            os.close(descriptor)

    def _write(self, descriptor: int, data: bytes, offset: int, _path: str) -> int:
        return os.pwrite(descriptor, data, offset)

    def fallocate(self, _path: None, mode: int, offset: int, size: int, info: Any) -> None:
        path = self._begin("write", info.fh)
        if not mode & _FALLOC_PUNCH_HOLE:
            self._resize(path, info.fh, offset + size)
        _check(_libc.fallocate(info.fh, mode, ctypes.c_int64(offset), ctypes.c_int64(size)))

    def flush(self, _path: None, info: Any) -> None:
        self._begin("flush", info.fh)
        os.close(os.dup(info.fh))

    def fsync(self, _path: None, only_data: int, info: Any) -> None:
        self._begin("fsync", info.fh)
        (os.fdatasync if only_data else os.fsync)(info.fh)

    def release(self, _path: None, info: Any) -> None:
        self._locks.release(info.fh)
        self._read_from.discard(info.fh)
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
        status = {f"f_{name}": getattr(found, f"f_{name}") for name in _STATVFS.split()}
        if (free := self._rules.free_bytes()) is not None:
            status["f_bfree"] = status["f_bavail"] = min(found.f_bavail, free // found.f_frsize)
        return status

    def setxattr(self, path: str, name: str, value: bytes, flags: int) -> None:
        os.setxattr(self._begin("setxattr", path), name, value, flags, follow_symlinks=False)

    def getxattr(self, path: str, name: str) -> bytes:
        if name != "security.capability":  # The kernel reads this one for itself, before writes.
            self._begin("getxattr", path)
        file = self._resolve(path)
        return os.getxattr(file, name, **_not_following(file))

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
