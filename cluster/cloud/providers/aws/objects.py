"""The CSIDriver and StorageClass objects for EBS volumes."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from cluster.controllers.framework import Controller, Watch
from cluster.machinery.status import ApiError

DRIVER = "ebs.csi.aws.com"
_HEAD = {"apiVersion": "storage.k8s.io/v1"}
OBJECTS: dict[str, dict[str, Any]] = {
    "csidrivers.storage.k8s.io": {
        **_HEAD,
        "kind": "CSIDriver",
        "metadata": {"name": DRIVER},
        "spec": {"attachRequired": True, "podInfoOnMount": False, "fsGroupPolicy": "File"},
    },
    "storageclasses.storage.k8s.io": {
        **_HEAD,
        "kind": "StorageClass",
        "metadata": {"name": "ebs"},
        "provisioner": DRIVER,
        "parameters": {"type": "gp3", "csi.storage.k8s.io/fstype": "ext4"},
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    },
}


class EbsObjects(Controller):
    """Creates the EBS CSIDriver and StorageClass once at startup.

    Users may change them afterwards.
    """

    name = "ebs-objects"
    account = ""  # Uses the manager's own credentials.

    def watches(self) -> Sequence[Watch]:
        return []

    async def background(self) -> None:
        for resource, obj in OBJECTS.items():
            try:
                await self.client.create(resource, obj)
            except ApiError as error:
                if error.code != 409:
                    raise
