"""NFS volumes, mounted once per pod with the node's mount.nfs.

All access to the server's files goes through `cluster.nfs`, so an unresponsive server cannot block
the kubelet.
"""

from __future__ import annotations

import os

from cluster import nfs
from cluster.engine.system.host import find_program
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.plugin import MountedVolume, VolumeSpec


class Nfs:
    name = "kubernetes.io/nfs"

    def owns(self, wanted: VolumeSpec) -> bool:
        return False

    def supports(self, wanted: VolumeSpec) -> bool:
        return wanted.source.get("nfs") is not None

    def plan(self, wanted: VolumeSpec) -> MountedVolume:
        if os.geteuid() != 0 or find_program("mount.nfs") is None:
            raise ConfigError("NFS volumes need a node run by root with mount.nfs (nfs-common)")
        uid = wanted.pod["metadata"]["uid"]
        read_only = wanted.read_only or bool(wanted.source["nfs"].get("readOnly"))
        return MountedVolume(self.name, uid, wanted.name, wanted.identity, wanted.folder, read_only)

    async def set_up(self, wanted: VolumeSpec, placed: MountedVolume) -> None:
        if mounting.is_mounted(placed.path):
            await self.check(placed)
            return
        os.makedirs(placed.path, exist_ok=True)
        source = wanted.source["nfs"]
        options = [*(wanted.source.get("mountOptions") or ()), "ro" if placed.read_only else "rw"]
        await nfs.mount(source["server"], source["path"], placed.path, options)

    async def check(self, placed: MountedVolume) -> None:
        await nfs.measure(placed.path)

    async def usage(self, placed: MountedVolume) -> tuple[int, int, int]:
        return await nfs.measure(placed.path)

    async def tear_down(self, placed: MountedVolume, last: bool) -> None:
        while mounting.is_mounted(placed.path):
            await nfs.unmount(placed.path)
        if os.path.isdir(placed.path):
            os.rmdir(placed.path)

    async def expand(self, wanted: VolumeSpec, placed: MountedVolume) -> int | None:
        return None
