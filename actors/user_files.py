"""Writes files that belong to the user, outside a cluster's directory. Functions raise OSError."""

from __future__ import annotations

import errno
import os
import shutil
import tempfile
from pathlib import Path

_NOT_REPLACEABLE = (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY, errno.EINVAL)


def make_directories(directory: Path, mode: int = 0o700) -> int:
    """Create a directory and its missing parents, and return how many were missing."""
    missing = [path for path in (directory, *directory.parents) if not path.exists()]
    for path in reversed(missing):
        path.mkdir(mode=mode, exist_ok=True)
        _give_to_user(path)
    return len(missing)


def write(path: Path, content: bytes) -> None:
    """Write a file, and keep its links, owner, mode and ACL. A new file is private."""
    target = Path(os.path.realpath(path))
    is_new = not path.exists()
    try:
        is_replaced = _replace(target, content)
    except OSError as error:
        # The directory may be read-only, or the file may be mounted into a container.
        if is_new or error.errno not in _NOT_REPLACEABLE:
            raise
        is_replaced = False
    if not is_replaced:
        _overwrite(target, content)


def _replace(target: Path, content: bytes) -> bool:
    """Replace a file atomically. Return False if that would change its owner or break a link."""
    descriptor, name = tempfile.mkstemp(prefix=f".{target.name}.", dir=target.parent)
    temporary = Path(name)
    try:
        with os.fdopen(descriptor, "wb") as file:
            if target.exists():
                old, new = target.stat(), temporary.stat()
                if (old.st_uid, old.st_gid, old.st_nlink) != (new.st_uid, new.st_gid, 1):
                    return False
                shutil.copystat(target, temporary)
            else:
                _give_to_user(temporary)
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        temporary.replace(target)
    finally:
        temporary.unlink(missing_ok=True)
    return True


def _overwrite(target: Path, content: bytes) -> None:
    with target.open("r+b") as file:
        # Grow the file first, so that a full disk fails the write before any content is lost.
        size = file.seek(0, os.SEEK_END)
        file.write(b"\n" * (len(content) - size))
        file.flush()
        file.seek(0)
        file.write(content)
        file.truncate()
        os.fsync(file.fileno())


def _give_to_user(path: Path) -> None:
    """Under sudo, give a new path in one of the calling user's directories to that user."""
    parent = path.parent.stat()
    if os.geteuid() == 0 and str(parent.st_uid) == os.environ.get("SUDO_UID"):
        os.chown(path, parent.st_uid, parent.st_gid, follow_symlinks=False)
