"""Locks files and directories, and detects a full disk."""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path

FULL_BELOW_BYTES = 1 << 20


def is_disk_full(folder: str) -> bool:
    """Return whether the directory's file system has (almost) no blocks or inodes left."""
    found = os.statvfs(folder)
    blocks = found.f_bfree if os.geteuid() == 0 else found.f_bavail
    no_blocks = found.f_blocks > 0 and blocks * found.f_frsize < FULL_BELOW_BYTES
    return no_blocks or (found.f_files > 0 and found.f_favail == 0)


@contextlib.contextmanager
def locked(folder: str | Path, operation: int = fcntl.LOCK_EX) -> Iterator[None]:
    """Lock a directory against other processes. No lock file is created."""
    lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(lock, operation)
        yield
    finally:
        os.close(lock)


def protect_from_cleaning(directory: str, *, wait: bool = True) -> None:
    """Keep systemd-tmpfiles from removing a directory's old files until this process exits.

    Raises OSError, without `wait` also if the directory is being cleaned.
    """
    # The descriptor holds the lock, so it stays open.
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH if wait else fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        raise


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
