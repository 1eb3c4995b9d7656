"""The rules by which Linux lets a user change files. This module performs no I/O."""

from __future__ import annotations

import stat

from cluster.engine.system.file_owners import Ownership
from cluster.engine.tracing.credentials import UNCHANGED, Credentials


def owns(user: Credentials, file: Ownership) -> bool:
    return user.is_privileged or user.uids.effective == file.uid


def may_write(user: Credentials, file: Ownership) -> bool:
    if user.is_privileged:
        return True
    if user.uids.effective == file.uid:
        return bool(file.mode & stat.S_IWUSR)
    return bool(file.mode & (stat.S_IWGRP if _is_member(user, file.gid) else stat.S_IWOTH))


def is_sticky_for(user: Credentials, directory: Ownership, file: Ownership) -> bool:
    return bool(directory.mode & stat.S_ISVTX) and not (owns(user, directory) or owns(user, file))


def after_chown(file: Ownership, uid: int, gid: int, *, is_directory: bool) -> Ownership:
    cleared = stat.S_ISUID | (stat.S_ISGID if file.mode & stat.S_IXGRP else 0)
    return Ownership(
        file.uid if uid == UNCHANGED else uid,
        file.gid if gid == UNCHANGED else gid,
        file.mode if is_directory else file.mode & ~cleared,
    )


def may_chown(user: Credentials, old: Ownership, new: Ownership) -> bool:
    is_own_group = new.gid == old.gid or _is_member(user, new.gid)
    return user.is_privileged or (owns(user, old) and new.uid == old.uid and is_own_group)


def of_new_file(user: Credentials, directory: Ownership | None, mode: int) -> Ownership:
    """Return the ownership of a file whose `mode` includes its type."""
    if directory is None or not directory.mode & stat.S_ISGID:
        return Ownership(user.uids.effective, user.gids.effective, stat.S_IMODE(mode))
    inherited = stat.S_ISGID if stat.S_ISDIR(mode) else 0
    return Ownership(user.uids.effective, directory.gid, stat.S_IMODE(mode) | inherited)


def _is_member(user: Credentials, gid: int) -> bool:
    return gid == user.gids.effective or gid in user.groups
