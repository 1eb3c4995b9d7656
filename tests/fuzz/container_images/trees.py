"""Describes a file tree as a container would see it."""

from __future__ import annotations

import os
import stat
import zlib
from pathlib import Path
from typing import NamedTuple

from cluster.engine.system import file_owners

_GENERATED_TIME_MAX_S = 1_700_000_000


class File(NamedTuple):
    kind: str
    """The letter that `ls -l` shows."""
    mode: int
    uid: int
    gid: int
    mtime_ms: int | None
    """None for the time of unpacking."""
    content: str
    """A file's checksum, or a symbolic link's target."""
    same_as: str
    """The first other name of a regular file with hard links."""
    xattrs: dict[str, str]


Tree = dict[str, File]


def describe(root: Path) -> Tree:
    paths = [root]
    for parent, directories, files in os.walk(root):
        paths += [Path(parent, name) for name in directories + files]
    first_names: dict[int, str] = {}
    tree = {}
    for path in sorted(filter(os.path.lexists, paths)):
        name = str(path.relative_to(root))
        status = path.lstat()
        kind = stat.filemode(status.st_mode)[0]
        content = os.readlink(path) if kind == "l" else ""
        same_as = ""
        if kind == "-":
            content = f"{zlib.crc32(path.read_bytes()):x}"
            same_as = first_names.get(status.st_ino, "")
            first_names.setdefault(status.st_ino, name)
        real = status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)
        uid, gid, mode = file_owners.read(str(path), follows=False) or real
        mtime_ms = status.st_mtime_ns // 10**6 if status.st_mtime < _GENERATED_TIME_MAX_S else None
        tree[name] = File(kind, mode, uid, gid, mtime_ms, content, same_as, _xattrs(path))
    return tree


def _xattrs(path: Path) -> dict[str, str]:
    names = set(os.listxattr(path, follow_symlinks=False))
    names -= {file_owners.ATTRIBUTE, "security.selinux"}
    return {name: os.getxattr(path, name, follow_symlinks=False).hex() for name in sorted(names)}
