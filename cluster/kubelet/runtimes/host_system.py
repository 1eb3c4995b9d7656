"""Selects the host files that containers without an image can see.

They see programs, libraries, configuration and the Python that runs raykube. They do not see files
that only their owner may read, home directories, cluster directories, /var, /run, /tmp or any other
top-level directory.
"""

from __future__ import annotations

import os
import pwd
import stat
import sys
import time
from collections.abc import Iterable, Iterator
from typing import Any

from cluster.kubelet.runtimes import host_mounts

_SYSTEM = ("usr", "bin", "sbin", "lib", "lib32", "lib64", "libx32", "etc", "opt", "nix", "gnu")
_DEPTHS = {"/etc": 8, "/opt": 2, "/usr/local": 2}
"""How deep to search for files that are not world-readable. /usr has none."""
_ENTRIES_MAX = 20_000
KNOWN_S = 60.0
"""How long the list of hidden files is cached."""
_FIRST_UID = 1000
"""The first UID of human users. The homes of system users are program directories."""


class HostSystem:
    """The visible host files. The directories in `private` are always hidden."""

    def __init__(self, private: Iterable[str]) -> None:
        self._private = list(private)
        self._known: tuple[float, dict[str, Any]] = (-KNOWN_S, {})

    def record(self) -> dict[str, Any]:
        """Return the host files to expose and to hide.

        The result is cached, and this call blocks.
        """
        looked_s, known = self._known
        if time.monotonic() - looked_s >= KNOWN_S:
            known = _look(self._private)
            self._known = time.monotonic(), known
        return known


def _look(private: Iterable[str]) -> dict[str, Any]:
    paths = [f"/{name}" for name in _SYSTEM if os.path.lexists(f"/{name}")]
    folders = [path for path in paths if not os.path.islink(path)]
    hidden = {path for path in (*private, *_homes()) if _is_below(path, folders)}
    hidden |= {path for top, depth in _DEPTHS.items() for path in _closed(top, depth)}
    seen = [each for each in host_mounts.real() if _is_below(each, folders)]
    return {
        "folders": folders,
        "links": {path: os.readlink(path) for path in paths if os.path.islink(path)},
        "hidden": _topmost(hidden),
        "mounts": [*(each for each in seen if not _is_in(each, hidden)), *_python(folders)],
    }


def _is_in(path: str, folders: Iterable[str]) -> bool:
    return path in folders or _is_below(path, folders)


def _is_below(path: str, folders: Iterable[str]) -> bool:
    return any(path.startswith(f"{folder}/") for folder in folders)


def _topmost(paths: set[str]) -> list[str]:
    return sorted(path for path in paths if not _is_below(path, paths))


def _homes() -> set[str]:
    people = [user.pw_dir for user in pwd.getpwall() if user.pw_uid >= _FIRST_UID]
    return {os.path.normpath(home) for home in (os.path.expanduser("~"), *people)}


def _closed(top: str, depth: int) -> Iterator[str]:
    """Yield the files below a directory that are not world-readable."""
    left, folders = _ENTRIES_MAX, [(top, depth)]
    while folders and left > 0:
        folder, depth = folders.pop()
        for entry in _entries(folder):
            left -= 1
            is_folder = entry.is_dir(follow_symlinks=False)
            wanted = stat.S_IROTH | (stat.S_IXOTH if is_folder else 0)
            if entry.is_symlink():
                continue
            if entry.stat(follow_symlinks=False).st_mode & wanted != wanted:
                yield entry.path
            elif is_folder and depth > 1:
                folders.append((entry.path, depth - 1))
    yield from (folder for folder, _ in folders)  # Hide what was not searched.


def _entries(folder: str) -> list[os.DirEntry[str]]:
    try:
        with os.scandir(folder) as found:
            return list(found)
    except OSError:
        return []


def _python(folders: list[str]) -> list[str]:
    """Return this Python installation's directories that lie outside the system directories.

    A directory that contains a user's entire home is never included.
    """
    found = {os.path.realpath(path) for path in (sys.prefix, sys.base_prefix, sys.exec_prefix)}
    found |= {sys.prefix, sys.base_prefix}
    homes = _homes()
    kept = [path for path in found if not any(f"{home}/".startswith(f"{path}/") for home in homes)]
    return _topmost({path for path in kept if path != "/" and not _is_below(path, folders)})
