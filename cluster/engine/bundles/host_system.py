"""Selects the host files that containers without an image can see.

They see programs, libraries, configuration and the Python that runs raykube. They do not see files
that only their owner may read, home directories, cluster directories, /var, /run, /tmp or any other
top-level directory.
"""

from __future__ import annotations

import copy
import os
import pwd
import stat
import sys
import time
from collections.abc import Iterable, Iterator
from typing import Any

from actors.hosts import package
from cluster.engine.system import host_mounts

_SYSTEM = ("usr", "bin", "sbin", "lib", "lib32", "lib64", "libx32", "etc", "opt", "nix", "gnu")
_DEPTHS = {"/etc": 8, "/opt": 2, "/usr/local": 2}
"""How deep to search for files that are not world-readable. /usr has none."""
_ENTRIES_MAX = 20_000
_COPY_BYTES_MAX = 1 << 20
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

        `folders` become overlays, `mounts` become read-only bind mounts, and `directories`, `files`
        and `links` are copied. The result is cached, and this call blocks.
        """
        scanned_s, system = self._known
        if time.monotonic() - scanned_s >= KNOWN_S:
            system = _scan(self._private)
            self._known = time.monotonic(), system
        return system

    def for_user_namespace(self, targets: Iterable[str]) -> dict[str, Any]:
        """Return a record for a container with volumes at `targets`.

        In a user namespace, the kernel refuses an overlay of a directory with a mount below it. It
        also cannot add a mount point to a subdirectory whose owner is not mapped.
        """
        system = copy.deepcopy(self.record())
        missing = [each for each in map(_resolve_parent, targets) if not os.path.exists(each)]
        system["hidden"] += missing
        _split_above(system, {*missing, *(point for point, _ in host_mounts.mounts())})
        return system

    def without_overlays(self, targets: Iterable[str]) -> dict[str, Any]:
        """Return a record in which no hidden file and no target is inside a host directory."""
        system = copy.deepcopy(self.record())
        system["hidden"] += map(_resolve_parent, targets)
        _split_above(system, set(system["hidden"]))
        return system | {"folders": [], "mounts": sorted(system["folders"] + system["mounts"])}


def _resolve_parent(path: str) -> str:
    parent, name = os.path.split(os.path.normpath(path))
    return os.path.join(os.path.realpath(parent), name)


def for_probe() -> dict[str, Any]:
    """Return a record that needs no overlay of a host directory, for the runtime's startup test."""
    system = _top_level()
    return system | {"folders": [], "mounts": system["folders"], "hidden": []}


def _top_level() -> dict[str, Any]:
    paths = [f"/{name}" for name in _SYSTEM if os.path.lexists(f"/{name}")]
    return {
        "folders": [path for path in paths if not os.path.islink(path)],
        "links": {path: os.readlink(path) for path in paths if os.path.islink(path)},
        "directories": [],
        "files": [],
    }


def _scan(private: Iterable[str]) -> dict[str, Any]:
    system = _top_level()
    folders = system["folders"]
    hidden = {path for path in (*private, *_homes()) if _is_below(path, folders)}
    hidden |= {path for top, depth in _DEPTHS.items() for path in _closed(top, depth)}
    seen = [each for each in host_mounts.real() if _is_below(each, folders)]
    python = _python(folders)
    for link in package.python_links():
        if not _is_in(link, [*folders, *system["links"], *python]):
            system["directories"].append(os.path.dirname(link))
            system["links"][link] = os.path.realpath(link)
    return system | {
        "hidden": _topmost(hidden),
        "mounts": [*(each for each in seen if not _is_in(each, hidden)), *python],
    }


def _split_above(system: dict[str, Any], mount_points: set[str]) -> None:
    """Replace each overlay that contains one of the mount points by its directory's entries."""
    hidden, pending = system["hidden"], system["folders"]
    system["mounts"] = [each for each in system["mounts"] if not _is_below(each, pending)]
    system["folders"] = []
    while pending:
        path = pending.pop()
        has_hidden = any(_is_below(each, [path]) for each in hidden)
        has_mounts = any(_is_below(each, [path]) for each in mount_points)
        if path.count("/") > 1 and not has_hidden and (has_mounts or path in mount_points):
            system["mounts"].append(path)
        elif has_mounts:
            pending += _add_entries(system, path)
        else:
            system["folders"].append(path)
    system["hidden"] = [each for each in hidden if _is_below(each, system["folders"])]


def _add_entries(system: dict[str, Any], directory: str) -> list[str]:
    """Add a directory with its visible files and links, and return its visible subdirectories."""
    system["directories"].append(directory)
    entries = [each for each in _entries(directory) if each.path not in system["hidden"]]
    for entry in entries:
        if entry.is_symlink():
            system["links"][entry.path] = os.readlink(entry.path)
        elif entry.is_file():
            is_small = directory.startswith("/etc") and entry.stat().st_size <= _COPY_BYTES_MAX
            system["files" if is_small else "mounts"].append(entry.path)
    return [each.path for each in entries if each.is_dir(follow_symlinks=False)]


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
    return _topmost({path for path in kept if path != "/" and not _is_in(path, folders)})
