"""Finds and mounts EBS block devices. These functions block, so call them in a thread."""

from __future__ import annotations

import errno
import os
import time

from cluster.engine.system import linux
from cluster.kubelet.volumes import mounting

_APPEARS_S, _LOOK_S = 15.0, 0.2


def find(folder: str, volume_id: str, device: str) -> str:
    """Wait for a volume's device under `folder` (/dev). NVMe devices are found by volume ID."""
    names = (
        f"disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume_id.replace('-', '')}",
        os.path.relpath(device, "/dev"),
    )
    ends_s = time.monotonic() + _APPEARS_S
    while time.monotonic() < ends_s:
        for path in (os.path.join(folder, name) for name in names):
            if os.path.exists(path):
                return os.path.realpath(path)
        time.sleep(_LOOK_S)
    raise OSError(errno.ENXIO, f"{volume_id} is attached, but its device did not appear")


def bind(source: str, target: str, *, read_only: bool) -> None:
    """Bind-mount a directory or a device."""
    if mounting.is_mounted(target):
        return
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if os.path.isdir(source):
        os.makedirs(target, exist_ok=True)
    else:
        open(target, "ab").close()
    mounting.bind(source, target)
    if read_only:
        flags = linux.MS_BIND | linux.MS_REMOUNT | linux.MS_RDONLY
        linux.mount("", target, flags=flags)


def leave(target: str) -> None:
    """Unmount a target and remove its mount point."""
    mounting.unmount(target)
    if os.path.isdir(target):
        os.rmdir(target)
    elif os.path.lexists(target):
        os.unlink(target)


def grow(path: str) -> None:
    """Grow the file system at `path` to the size of its device."""
    said = mounting.run("findmnt", "-n", "-o", "SOURCE,FSTYPE", "--target", path)
    device, kind = said.split()[:2]
    if kind == "xfs":
        mounting.run("xfs_growfs", path)
    else:
        mounting.run("resize2fs", device.partition("[")[0])
