"""Resolves a container's user with the passwd and group files of its image.

As in containerd and runc, a user or group name must have an entry, but a numeric ID need not.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from cluster.engine.system import paths

_SIZE_BYTES_MAX = 1 << 20
_ID_MAX = 2**31 - 1

Entries = list[list[str]]
Read = Callable[[str, int], str]
"""Reads a file of the image up to a size. A missing file is empty."""


def resolve(
    read: Read, image_user: str, uid: int | None, gid: int | None, *, strict_groups: bool
) -> tuple[int, int, list[int]]:
    """Return the container's UID, GID and supplementary groups, as defined by its image.

    `uid` and `gid` are the pod's overrides. Raises OSError if the image does not define a user or
    group name.
    """
    user, _, group = ("" if uid is not None else image_user).partition(":")
    entry = _entry(_entries(read, "/etc/passwd", 7), user or str(uid or 0))
    groups = _entries(read, "/etc/group", 4)
    uid = _number(user) if uid is None else uid
    if uid is None:
        if entry is None:
            raise OSError(f"unable to find user {user}: no matching entries in passwd file")
        uid = int(entry[2])
    gid = _group(group, entry, groups) if gid is None else gid
    if entry is None or group or strict_groups:
        return uid, gid, []
    return uid, gid, [int(line[2]) for line in groups if entry[0] in line[3].split(",")]


def home(root: int, uid: int) -> str:
    entry = _entry(_entries(partial(paths.read_text, root), "/etc/passwd", 7), str(uid))
    return (entry[5] if entry else "") or "/"


def _number(text: str) -> int | None:
    """Parse a numeric user or group. An empty string means root."""
    if not text:
        return 0
    if not text.isdecimal():
        return None
    if int(text) > _ID_MAX:
        raise OSError(f"user {text} is out of range")
    return int(text)


def _group(name: str, user: Sequence[str] | None, groups: Entries) -> int:
    if not name:
        return int(user[3]) if user is not None else 0
    found = _entry(groups, name)
    if found is not None:
        return int(found[2])
    number = _number(name)
    if number is None:
        raise OSError(f"unable to find group {name}: no matching entries in group file")
    return number


def _entry(entries: Entries, key: str) -> list[str] | None:
    """Look an entry up by name, then by number."""
    return next((line for column in (0, 2) for line in entries if line[column] == key), None)


def _entries(read: Read, path: str, fields: int) -> Entries:
    """Parse the well-formed lines of a passwd or group file."""
    lines = [line.split(":") for line in read(path, _SIZE_BYTES_MAX).splitlines()]
    return [line for line in lines if len(line) >= fields and _has_ids(line, fields)]


def _has_ids(line: list[str], fields: int) -> bool:
    """Whether the ID columns of a passwd or group entry hold valid numbers."""
    ids = line[2 : fields // 2 + 1]
    return all(each.isdecimal() and len(each) <= 10 and int(each) <= _ID_MAX for each in ids)
