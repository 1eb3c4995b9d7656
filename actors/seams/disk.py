"""The disk interface, with the file operations that a durable log needs."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import signal
import threading
import time
from typing import Protocol

LARGE_FILE_BYTES = 8 << 20
FREE_STEP_BYTES, FREE_PAUSE_S = 4 << 20, 0.04
FREE_WAIT_S = 20.0
"""A removed file that has waited this long for earlier files is freed at once."""
_freeing = threading.Lock()


class File(Protocol):
    """An open file. Writes are durable only after `sync` has returned."""

    def read_at(self, offset: int, size_bytes: int) -> bytes: ...

    def write_at(self, offset: int, data: bytes) -> None: ...

    def allocate(self, size_bytes: int) -> None:
        """Preallocate zero-filled space up to `size_bytes`, so that later writes change no
        metadata.
        """
        ...

    def truncate(self, size_bytes: int) -> None: ...

    def sync(self) -> None:
        """Make written data durable (fdatasync). After an OSError the file must not be trusted."""
        ...

    def size(self) -> int: ...

    def close(self) -> None: ...


class Disk(Protocol):
    def open(self, path: str, *, create: bool = False) -> File: ...

    def make_folder(self, path: str) -> None: ...

    def list(self, path: str) -> list[str]:
        """Return the sorted names in a directory, or an empty list if it does not exist."""
        ...

    def exists(self, path: str) -> bool: ...

    def rename(self, source: str, target: str) -> None: ...

    def remove(self, path: str) -> None: ...

    def sync_folder(self, path: str) -> None:
        """Make the creations, renames and removals in a directory durable."""
        ...


class SystemFile:
    def __init__(self, descriptor: int) -> None:
        self._fd = descriptor

    def read_at(self, offset: int, size_bytes: int) -> bytes:
        parts: list[bytes] = []
        while size_bytes > 0:
            part = os.pread(self._fd, size_bytes, offset)
            if not part:
                break
            parts.append(part)
            offset += len(part)
            size_bytes -= len(part)
        return b"".join(parts)

    def write_at(self, offset: int, data: bytes) -> None:
        view = memoryview(data)
        while view:
            written = os.pwrite(self._fd, view, offset)
            offset += written
            view = view[written:]

    def allocate(self, size_bytes: int) -> None:
        os.posix_fallocate(self._fd, 0, size_bytes)

    def truncate(self, size_bytes: int) -> None:
        os.ftruncate(self._fd, size_bytes)

    def sync(self) -> None:
        os.fdatasync(self._fd)

    def size(self) -> int:
        return os.fstat(self._fd).st_size

    def close(self) -> None:
        os.close(self._fd)


def _free(path_descriptor: int, directory: str) -> None:
    """Close a removed file, after shrinking it in steps unless it still has a name or a reader.

    All syncs on a file system can wait while blocks are freed, so only one file shrinks at a time.
    """
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        stack.callback(os.close, path_descriptor)
        if os.fstat(path_descriptor).st_nlink or not _freeing.acquire(timeout=FREE_WAIT_S):
            return
        stack.callback(_freeing.release)
        descriptor = os.open(f"/proc/self/fd/{path_descriptor}", os.O_WRONLY | os.O_CLOEXEC)
        stack.callback(os.close, descriptor)
        # A write lease is refused if the file is open elsewhere. Its default signal would be fatal.
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
        # Otherwise the name could return after a power cut, with only a part of the content.
        SystemDisk().sync_folder(directory)
        for size_bytes in reversed(range(0, os.fstat(descriptor).st_size, FREE_STEP_BYTES)):
            os.ftruncate(descriptor, size_bytes)
            time.sleep(FREE_PAUSE_S)


class SystemDisk:
    """The real file system."""

    def open(self, path: str, *, create: bool = False) -> File:
        flags = os.O_CLOEXEC | (os.O_CREAT if create else 0)
        try:
            return SystemFile(os.open(path, flags | os.O_RDWR, 0o600))
        except OSError as error:
            if create or error.errno not in (errno.EACCES, errno.EROFS):
                raise
            # For example, a read-only backup.
            return SystemFile(os.open(path, flags | os.O_RDONLY))

    def make_folder(self, path: str) -> None:
        os.makedirs(path, mode=0o700, exist_ok=True)

    def list(self, path: str) -> list[str]:
        with contextlib.suppress(FileNotFoundError):
            return sorted(os.listdir(path))
        return []

    def exists(self, path: str) -> bool:
        return os.path.exists(path)

    def rename(self, source: str, target: str) -> None:
        os.rename(source, target)

    def remove(self, path: str) -> None:
        """Remove the name at once, and free a large file's blocks in the background.

        Freeing takes about a millisecond per megabyte, and happens when the last descriptor closes.
        """
        descriptor = os.open(path, os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC)
        with contextlib.ExitStack() as stack:
            stack.callback(os.close, descriptor)
            os.unlink(path)
            if os.fstat(descriptor).st_size >= LARGE_FILE_BYTES:
                args = descriptor, os.path.dirname(os.path.abspath(path))
                threading.Thread(target=_free, args=args, name="free-file", daemon=True).start()
                stack.pop_all()

    def sync_folder(self, path: str) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
