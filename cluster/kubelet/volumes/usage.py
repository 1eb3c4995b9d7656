"""Measures the used and free space of volumes, through their driver or their file system."""

from __future__ import annotations

import asyncio
import os
from typing import Protocol, runtime_checkable

from cluster.kubelet.stats.snapshot import VolumeUsage
from cluster.kubelet.volumes.plugin import MountedVolume, Plugin


@runtime_checkable
class MeasuringPlugin(Protocol):
    """A plugin that measures volumes itself, for accuracy or to avoid blocking."""

    async def usage(self, placed: MountedVolume) -> tuple[int, int, int] | None:
        """Return (size, available, used) in bytes. Raises OSError."""
        ...


async def measure(plugin: Plugin, placed: MountedVolume) -> VolumeUsage | None:
    """Measure a volume, or return None if it has no files, is gone or does not respond."""
    try:
        told = await plugin.usage(placed) if isinstance(plugin, MeasuringPlugin) else None
        if told is not None:
            return VolumeUsage(placed.name, placed.claim, *told)
        found = await asyncio.to_thread(os.statvfs, placed.path)
    except OSError:
        return None
    size, free = found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize
    used = size - found.f_bfree * found.f_frsize
    counted = found.f_files, found.f_ffree
    return VolumeUsage(placed.name, placed.claim, size, free, used, *counted)
