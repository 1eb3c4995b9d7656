"""The built-in provisioner `raykube.io/nfs`, which gives each claim a directory on an NFS share.

The StorageClass parameters `server` and `share` name the share. The controller mounts it briefly to
create or remove a directory, so the controller manager must run as root and have mount.nfs.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from cluster import nfs
from cluster.controllers.storage.provisioner import (
    ProvisionedVolume,
    Provisioner,
    ProvisioningError,
)
from cluster.machinery import local_volumes
from cluster.machinery.meta import Object

PROVISIONER = local_volumes.NFS_PROVISIONER
_REMOVAL_S = 60.0
_LATER_S = 300.0
"""The retry delay for errors that a user has to fix."""


class NfsVolumeProvisioner(Provisioner):
    name = "nfs-volume-provisioner"
    account = "nfs-volume-provisioner"
    finalizer = "volumes.raykube.dev/folder-on-nfs"

    def serves(self, driver: str) -> bool:
        return driver == PROVISIONER

    async def make(
        self, name: str, claim: Object, storage_class: Object, node: str
    ) -> ProvisionedVolume:
        parameters = storage_class.get("parameters") or {}
        server, share = parameters.get("server"), parameters.get("share")
        if not server or not share:
            raise ProvisioningError(
                "the class needs the parameters server and share", after_s=_LATER_S
            )
        spec = claim["spec"]
        if spec.get("selector"):
            raise ProvisioningError("a claim with a selector is not provisioned", after_s=_LATER_S)
        if spec.get("volumeMode") == "Block":
            raise ProvisioningError("NFS volumes cannot be block devices", after_s=_LATER_S)
        if spec.get("dataSource") or spec.get("dataSourceRef"):
            raise ProvisioningError("NFS volumes do not support data sources", after_s=_LATER_S)
        try:
            async with _mounted(server, share, storage_class.get("mountOptions") or ()) as root:
                await nfs.run("mkdir", "-p", "-m", "0777", f"{root}/{name}", timeout_s=nfs.MOUNT_S)
        except OSError as error:
            raise ProvisioningError(str(error)) from error
        source = {"server": server, "path": os.path.join(share, name)}
        return ProvisionedVolume({"nfs": source}, spec["resources"]["requests"]["storage"])

    async def unmake(self, volume: Object) -> bool:
        """Remove a volume's directory, but only if its path is still the one that `make`
        created.
        """
        source, name = volume["spec"]["nfs"], volume["metadata"]["name"]
        share, folder = os.path.split(source["path"])
        if folder != name:
            raise ProvisioningError(
                f"{source['path']} is not the directory of {name}", after_s=_LATER_S
            )
        try:
            options = volume["spec"].get("mountOptions") or ()
            async with _mounted(source["server"], share, options) as root:
                await nfs.run("rm", "-rf", "--", f"{root}/{name}", timeout_s=_REMOVAL_S)
        except OSError as error:
            raise ProvisioningError(str(error)) from error
        return True


@asynccontextmanager
async def _mounted(server: str, share: str, options: Any) -> AsyncIterator[str]:
    """Mount the share for the duration of the block."""
    root = tempfile.mkdtemp(prefix="raykube-nfs-")
    try:
        await nfs.mount(server, share, root, options)
        try:
            yield root
        finally:
            await nfs.unmount(root)
    finally:
        os.rmdir(root)
