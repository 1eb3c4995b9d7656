"""The emptyDir plugin, which provides a directory or, for medium Memory, a size-limited tmpfs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Mapping
from typing import Any

from cluster.engine import records
from cluster.engine.sandboxes import pod_directories
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.plugin import MountedVolume, VolumeSpec
from cluster.machinery import quantity
from cluster.machinery.meta import Object


class EmptyDir:
    name = "kubernetes.io/empty-dir"

    def __init__(self, allocatable: Mapping[str, str]) -> None:
        self._allocatable = allocatable

    def owns(self, wanted: VolumeSpec) -> bool:
        return True

    def supports(self, wanted: VolumeSpec) -> bool:
        return wanted.source.get("emptyDir") is not None

    def plan(self, wanted: VolumeSpec) -> MountedVolume:
        medium = wanted.source["emptyDir"].get("medium") or ""
        if medium not in ("", "Memory"):
            raise ConfigError(
                f"volume {wanted.name}: medium {medium!r} is not available on this node"
            )
        uid = wanted.pod["metadata"]["uid"]
        return MountedVolume(self.name, uid, wanted.name, wanted.identity, wanted.folder)

    async def set_up(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        in_memory = wanted.source["emptyDir"].get("medium") == "Memory"
        if not os.path.isdir(placed.path):
            _create(placed.path)
            os.chmod(placed.path, 0o1777 if in_memory else 0o777)
        # Without root it stays a directory, which is still deleted with the pod.
        if in_memory and mounting.can_mount() and not mounting.is_mounted(placed.path):
            size = self._size_bytes(wanted)
            await asyncio.to_thread(mounting.tmpfs, placed.path, size)

    def _size_bytes(self, wanted: VolumeSpec) -> int | None:
        """Return the size of a memory-backed emptyDir, or None for the tmpfs default.

        The size is the smallest of its sizeLimit, the pod's memory limit and the node's allocatable
        memory.
        """
        sizes = [wanted.source["emptyDir"].get("sizeLimit"), self._allocatable.get("memory")]
        found = [quantity.value(size) for size in sizes if size and quantity.value(size) > 0]
        return min([*found, *_memory_limits(wanted.pod)], default=None)

    async def tear_down(self, placed: MountedVolume, last: bool) -> None:
        await asyncio.to_thread(mounting.unmount, placed.path)
        await asyncio.to_thread(pod_directories.remove_linked, placed.path)
        await asyncio.to_thread(records.remove_tree, placed.path)

    async def expand(self, wanted: VolumeSpec, placed: MountedVolume) -> int | None:
        return None


def _create(path: str) -> None:
    """Create a volume's directory. If containers have no namespaces, link to a shorter path."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    pod_directories.remove_linked(path)
    if mounting.can_mount():
        os.mkdir(path)
    else:
        os.symlink(pod_directories.create_short(path.rpartition("/volumes/emptyDir/")[0]), path)


def _memory_limits(pod: Object) -> list[int]:
    """Return the sum of the containers' memory limits, if all of them have one."""
    limits: list[Any] = [
        ((container.get("resources") or {}).get("limits") or {}).get("memory")
        for container in pod["spec"].get("containers") or ()
    ]
    if not limits or None in limits:
        return []
    return [sum(quantity.value(limit) for limit in limits)]
