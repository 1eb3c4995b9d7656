"""Compares the files of a system before and after commands have run."""

from __future__ import annotations

import os
import stat
from collections.abc import Collection, Mapping
from pathlib import Path, PurePath

Snapshot = Mapping[str, tuple[int, ...]]
"""The metadata of each file, by absolute path inside the system."""


def snapshot(root: Path, excluded: Collection[str], directory: str = "") -> Snapshot:
    """Record all files except for the `excluded` trees. Any write changes a file's ctime."""
    files: dict[str, tuple[int, ...]] = {}
    for name in os.listdir(f"{root}{directory}"):
        path = f"{directory}/{name}"
        if path in excluded:
            continue
        status = os.lstat(f"{root}{path}")
        files[path] = (status.st_mode, status.st_uid, status.st_gid)
        if stat.S_ISDIR(status.st_mode):
            files |= snapshot(root, excluded, path)
        else:
            files[path] += (status.st_size, status.st_ctime_ns)
    return files


def differences(before: Snapshot, after: Snapshot, allowed: Collection[str]) -> list[str]:
    """Describe each change, except for new parent directories of the `allowed` paths."""
    parents = {str(parent) for path in allowed for parent in PurePath(path).parents}
    created = after.keys() - before.keys() - parents
    return sorted(
        [
            *(f"created {path}" for path in created if os.path.dirname(path) not in created),
            *(f"deleted {path}" for path in before.keys() - after.keys()),
            *(
                f"changed {path}"
                for path in before
                if after.get(path, before[path]) != before[path]
            ),
        ]
    )
