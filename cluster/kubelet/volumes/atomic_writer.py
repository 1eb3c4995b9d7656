"""Replaces all files of a volume atomically, like upstream's AtomicWriter.

The files are in a directory that the symlink `..data` points to, and that symlink is swapped by a
rename. The visible file names are symlinks into `..data`, so a reader sees either all old or all
new files.
"""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass

from cluster.engine.system import directories

_DATA = "..data"


@dataclass(frozen=True)
class File:
    data: bytes
    mode: int = 0o644
    owner: int = 0
    """The file's owner. On a node without root, it is always the kubelet's user."""


def write(folder: str, files: Mapping[str, File]) -> bool:
    """Replace the volume's contents with `files`, and return whether anything changed.

    The keys of `files` are relative paths.
    """
    for path in files:
        parts = path.split("/")
        if path.startswith(("/", "..")) or ".." in parts or not all(parts):
            raise ValueError(f"invalid path in a volume: {path!r}")
    names = {path.partition("/")[0] for path in files}
    # A crash may have interrupted the last write before it had linked all names.
    if read(folder) == dict(files) and names.issubset(os.listdir(folder)):
        return False
    old = _current(folder)
    new = tempfile.mkdtemp(prefix="..", dir=folder)
    os.chmod(new, 0o755)
    for path, file in files.items():
        _write_file(os.path.join(new, path), file)
    link = os.path.join(folder, "..data_tmp")
    if os.path.lexists(link):
        os.unlink(link)
    os.symlink(os.path.basename(new), link)
    os.replace(link, os.path.join(folder, _DATA))
    _link_names(folder, names)
    if old is not None and os.path.isdir(old):
        shutil.rmtree(old)
    return True


def read(folder: str) -> dict[str, File] | None:
    """Return the volume's files, or None before the first write."""
    base = _current(folder)
    if base is None:
        return None
    found = {}
    for place, _, names in os.walk(base):
        for name in names:
            path = os.path.join(place, name)
            with open(path, "rb") as file:
                status = os.fstat(file.fileno())
                owner = status.st_uid if os.geteuid() == 0 else 0
                now = File(file.read(), status.st_mode & 0o777, owner)
                found[os.path.relpath(path, base)] = now
    return found


def _current(folder: str) -> str | None:
    try:
        return os.path.join(folder, os.readlink(os.path.join(folder, _DATA)))
    except FileNotFoundError:
        return None


def _write_file(path: str, file: File) -> None:
    directories.create(os.path.dirname(path))
    with open(path, "wb") as out:
        out.write(file.data)
    os.chmod(path, file.mode)
    if file.owner:
        os.chown(path, file.owner, -1)


def _link_names(folder: str, wanted: set[str]) -> None:
    for name in wanted:
        link = os.path.join(folder, name)
        if not os.path.lexists(link):
            os.symlink(os.path.join(_DATA, name), link)
    for name in os.listdir(folder):
        path = os.path.join(folder, name)
        # An entry that is not a link is the mount point of a nested volume.
        if not name.startswith("..") and name not in wanted and os.path.islink(path):
            os.unlink(path)
