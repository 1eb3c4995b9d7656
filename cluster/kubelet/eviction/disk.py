"""Measures the blocks and inodes that a directory uses, excluding mounts inside it."""

from __future__ import annotations

import os
from collections.abc import Collection
from dataclasses import dataclass

from cluster.kubelet.eviction.thresholds import SignalValue

_BLOCK_BYTES = 512
_ENTRIES_MAX = 200_000
"""The maximum number of entries to measure per directory."""


@dataclass(frozen=True)
class DiskFootprint:
    size_bytes: int = 0
    inodes: int = 0

    def __add__(self, other: DiskFootprint) -> DiskFootprint:
        return DiskFootprint(self.size_bytes + other.size_bytes, self.inodes + other.inodes)


def of_folder(
    path: str,
    changed_after_ns: int = 0,
    skipped: Collection[str] = (),
    shared: Collection[int] = (),
) -> DiskFootprint:
    """Measure a directory, or return zeros if it is missing. Hard links count once.

    Hard links to the `shared` inodes do not count.
    """
    size = inodes = 0
    seen = set(shared)
    try:
        device = os.stat(path).st_dev
    except OSError:
        return DiskFootprint()
    waiting = [path]
    while waiting and inodes < _ENTRIES_MAX:
        try:
            entries = [each for each in os.scandir(waiting.pop()) if each.path not in skipped]
        except OSError:  # It was removed or is not accessible.
            continue
        for entry in entries:
            try:
                found = entry.stat(follow_symlinks=False)
            except OSError:
                continue
            if found.st_dev != device or (found.st_nlink > 1 and found.st_ino in seen):
                continue
            if entry.is_dir(follow_symlinks=False):
                waiting.append(entry.path)
            elif found.st_nlink > 1:
                seen.add(found.st_ino)
            if found.st_ctime_ns > changed_after_ns:
                size += found.st_blocks * _BLOCK_BYTES
                inodes += 1
    return DiskFootprint(size, inodes)


def signals(data_dir: str, image_dir: str = "") -> dict[str, SignalValue]:
    """Measure the free space and inodes of the kubelet's and the images' file systems."""
    values = {}
    for name, directory in (("nodefs", data_dir), ("imagefs", image_dir or data_dir)):
        disk = os.statvfs(directory)
        size = disk.f_frsize
        values[f"{name}.available"] = SignalValue(disk.f_bavail * size, disk.f_blocks * size)
        if disk.f_files:  # Not every file system counts inodes.
            values[f"{name}.inodesFree"] = SignalValue(disk.f_favail, disk.f_files)
    return values
