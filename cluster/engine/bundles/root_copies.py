"""Copies an image's files for a container that cannot write to them through overlayfs.

All calls block, and raise OSError.
"""

from __future__ import annotations

import os
from collections.abc import Sequence

from cluster.engine import records
from cluster.engine.executors.bundle import ROOTFS
from cluster.engine.images.flattening import flatten
from cluster.engine.interface.containers import Mount
from cluster.engine.sandboxes import pod_directories

_SHARED_FROM_BYTES = 32 << 10
"""Smaller files are copied, because programs lock and watch them, which would cross containers."""


def create(folder: str, layers: Sequence[str], *, shares_files: bool = False) -> set[int]:
    """Copy an image to a bundle's root directory, and return the inodes that it shares.

    `shares_files` is for a container whose tracer copies a file before the file is changed.
    """
    link_from_bytes = _SHARED_FROM_BYTES if shares_files else None
    inodes = flatten(layers, os.path.join(folder, ROOTFS), link_from_bytes=link_from_bytes)
    with open(os.path.join(folder, records.COPIED), "wb"):
        pass
    return inodes


def remove(folder: str) -> None:
    """Remove a bundle's root directory."""
    pod_directories.remove_linked(os.path.join(folder, ROOTFS))
    records.remove_tree(os.path.join(folder, ROOTFS))


def create_volumes(folder: str, layers: Sequence[str], targets: Sequence[str]) -> list[Mount]:
    """Create a directory in the bundle for each VOLUME of an image, with the image's files."""
    mounts = [Mount(f"{folder}/volumes/{index}", target) for index, target in enumerate(targets)]
    for mount in mounts:
        os.makedirs(mount.source)
        os.chmod(mount.source, 0o755)
        flatten(layers, mount.source, mount.target)
    return mounts
