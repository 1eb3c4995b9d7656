"""Lists the host's device nodes."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Iterator
from typing import NamedTuple

_KINDS = {stat.S_IFCHR: "c", stat.S_IFBLK: "b"}


class Device(NamedTuple):
    path: str
    kind: str
    """Either "c" for a character device, or "b" for a block device."""
    major: int
    minor: int
    mode: int = 0o666
    uid: int = 0
    gid: int = 0


def find(path: str, skipped: Collection[str], *, follows_links: bool = False) -> Iterator[Device]:
    """Yield the devices at or below a path, except for entries with the `skipped` names."""
    try:
        status = os.stat(path, follow_symlinks=follows_links)
        is_directory = stat.S_ISDIR(status.st_mode) and not os.path.islink(path)
        names = sorted(os.listdir(path)) if is_directory else []
    except OSError:  # The device was just unplugged, or its directory is closed to this user.
        return
    if kind := _KINDS.get(stat.S_IFMT(status.st_mode)):
        numbers = os.major(status.st_rdev), os.minor(status.st_rdev)
        yield Device(
            path, kind, *numbers, stat.S_IMODE(status.st_mode), status.st_uid, status.st_gid
        )
    for name in names:
        if name not in skipped:
            yield from find(os.path.join(path, name), skipped, follows_links=follows_links)
