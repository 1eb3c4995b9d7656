"""Writes the small files of a cluster's directory atomically, durably and with mode 0600."""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

FULL_BELOW_BYTES = 1 << 20


def unique_suffix() -> str:
    """Return a suffix for temporary files that is unique among hosts with a shared home."""
    return f"{os.uname().nodename}.{os.getpid()}"


def replace(target: Path, content: bytes) -> None:
    """Replace a file atomically. The content is on the disk when this returns."""
    temporary = target.with_name(f".{target.name}.{unique_suffix()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(target)
    _sync_folder(target.parent)


def replace_link(link: Path, destination: str) -> None:
    """Point a symbolic link at `destination`, atomically and durably."""
    temporary = link.with_name(f".{link.name}.{os.urandom(4).hex()}")
    temporary.symlink_to(destination)
    temporary.replace(link)
    _sync_folder(link.parent)


def is_disk_full(folder: str) -> bool:
    """Return whether the directory's file system has (almost) no blocks or inodes left."""
    found = os.statvfs(folder)
    blocks = found.f_bfree if os.geteuid() == 0 else found.f_bavail
    no_blocks = found.f_blocks > 0 and blocks * found.f_frsize < FULL_BELOW_BYTES
    return no_blocks or (found.f_files > 0 and found.f_favail == 0)


def _sync_folder(folder: Path) -> None:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def locked(folder: str | Path, operation: int = fcntl.LOCK_EX) -> Iterator[None]:
    """Lock a directory against other processes. No lock file is created."""
    lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(lock, operation)
        yield
    finally:
        os.close(lock)


def share_lock(path: Path) -> int:
    """Take a shared lock on a file, and return the descriptor that holds the lock."""
    lock = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(lock, fcntl.LOCK_SH)
    except OSError:
        os.close(lock)
        raise
    return lock


def is_locked(path: Path) -> bool:
    try:
        with path.open("r+b") as lock:  # NFS grants an exclusive lock only to a writer.
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        pass
    return False


def replace_json(target: Path, value: Any) -> None:
    replace(target, json.dumps(value, indent=1, sort_keys=True).encode())
