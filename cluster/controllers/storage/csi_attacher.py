"""Attaches and detaches volumes through CSI drivers, like upstream's external-attacher."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable, Sequence
from typing import Any

from cluster.controllers import finalizers
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.storage import csi_drivers
from cluster.controllers.storage.csi_drivers import CsiDrivers, InvalidParameters
from cluster.machinery import meta
from cluster.machinery.meta import Object

ATTACHMENTS, CSI_NODES = "volumeattachments.storage.k8s.io", "csinodes.storage.k8s.io"
VOLUMES = "persistentvolumes"
NODE_ID = "csi.volume.kubernetes.io/nodeid"
VOLUME = "raykube.dev/volume"
"""An annotation with the data needed to detach a volume after its PersistentVolume is deleted."""
_SECRET = "controllerPublishSecretRef"
_WAIT_S = 2.0


class CsiAttacher(Controller):
    """Reconciles VolumeAttachments by calling CSI drivers.

    It is enabled by `config["csi_folder"]`, the directory that contains the drivers' sockets.
    """

    name = "csi-attacher"
    account = "csi-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._drivers = CsiDrivers(context.config["csi_folder"])
        self._attachments = self.informers.of(ATTACHMENTS)
        self._csi_nodes, self._volumes = self.informers.of(CSI_NODES), self.informers.of(VOLUMES)

    def watches(self) -> Sequence[Watch]:
        return [Watch(ATTACHMENTS), Watch(CSI_NODES, self._of_node), Watch(VOLUMES, lambda _: ())]

    def _of_node(self, csi_node: Object) -> Iterable[str]:
        name = meta.name(csi_node)
        return [
            meta.key(each)
            for each in self._attachments.list()
            if each["spec"]["nodeName"] == name and not (each.get("status") or {}).get("attached")
        ]

    async def reconcile(self, key: str) -> Result | None:
        from cluster.csi.driver import CsiError

        attachment = self._attachments.get(key)
        if attachment is None:
            return None
        driver = await self._drivers.get(attachment["spec"]["attacher"])
        if driver is None:
            return (
                Result(_WAIT_S) if _finalizer(attachment) in meta.finalizers(attachment) else None
            )
        detach = bool(attachment["metadata"].get("deletionTimestamp"))
        if not detach and (attachment.get("status") or {}).get("attached"):
            return None
        try:
            work = self._detach if detach else self._attach
            return await work(driver, attachment)
        except (CsiError, InvalidParameters) as error:
            field = "detachError" if detach else "attachError"
            code = error.number if isinstance(error, CsiError) else 0
            await self._say(attachment, field, str(error), code)
            return Result(_WAIT_S)

    async def _attach(self, driver: Any, attachment: Object) -> Result | None:
        from cluster.csi import capability, csi_pb2

        rpcs = csi_pb2.ControllerServiceCapability.RPC
        if not await driver.controller_can(rpcs.PUBLISH_UNPUBLISH_VOLUME):
            await self._attached(attachment, {})
            return None
        volume, node_id = await self._volume(attachment), self._node_id(attachment)
        if node_id is None:
            raise InvalidParameters("the driver has not registered on the node")
        csi = volume["spec"]["csi"]
        attachment = await self._hold(attachment, node_id, csi)
        single = await driver.controller_can(rpcs.SINGLE_NODE_MULTI_WRITER)
        reads = bool(csi.get("readOnly")) and await driver.controller_can(rpcs.PUBLISH_READONLY)
        request = csi_pb2.ControllerPublishVolumeRequest(
            volume_id=csi["volumeHandle"],
            node_id=node_id,
            volume_capability=capability.of_volume(volume, single),
            readonly=reads,
            secrets=await csi_drivers.secrets(self.client, csi.get(_SECRET)),
            volume_context=csi.get("volumeAttributes") or {},
        )
        answer = await driver.call(request)
        await self._attached(attachment, dict(answer.publish_context))
        return None

    async def _volume(self, attachment: Object) -> Object:
        """Return the volume to attach. Raises InvalidParameters."""
        source = attachment["spec"]["source"]
        if "inlineVolumeSpec" in source:
            return {"spec": source["inlineVolumeSpec"]}
        name = source["persistentVolumeName"]
        volume = self._volumes.get(name) or await self.informers.ask(VOLUMES, name)
        if volume is None or "csi" not in volume["spec"]:
            raise InvalidParameters(f"persistentvolume {name} does not exist as a CSI volume")
        if volume["metadata"].get("deletionTimestamp"):
            raise InvalidParameters(f"persistentvolume {name} is being deleted")
        return volume

    def _node_id(self, attachment: Object) -> str | None:
        csi_node = self._csi_nodes.get(attachment["spec"]["nodeName"]) or {"spec": {}}
        listed = csi_node["spec"].get("drivers") or ()
        name = attachment["spec"]["attacher"]
        return next((d["nodeID"] for d in listed if d["name"] == name), None)

    async def _hold(self, attachment: Object, node_id: str, csi: Object) -> Object:
        """Add a finalizer to a VolumeAttachment, and annotate it with the node ID and volume
        handle.

        These are needed for detaching, when the CSINode and the PersistentVolume may already be
        gone.
        """
        mark = _finalizer(attachment)
        metadata = copy.deepcopy(attachment["metadata"])
        metadata["finalizers"] = [*dict.fromkeys([*meta.finalizers(attachment), mark])]
        needed = {key: csi[key] for key in ("volumeHandle", _SECRET) if csi.get(key)}
        notes = {NODE_ID: node_id, VOLUME: json.dumps(needed, sort_keys=True)}
        metadata["annotations"] = {**(metadata.get("annotations") or {}), **notes}
        if metadata == attachment["metadata"]:
            return attachment
        return await self.client.update(ATTACHMENTS, {**attachment, "metadata": metadata})

    async def _attached(self, attachment: Object, context: dict[str, str]) -> None:
        status: Object = {"attached": True}
        if context:
            status["attachmentMetadata"] = context
        new = {**attachment, "status": status}
        await self.client.update(ATTACHMENTS, new, subresource="status")

    async def _detach(self, driver: Any, attachment: Object) -> Result | None:
        from cluster.csi import csi_pb2

        if _finalizer(attachment) not in meta.finalizers(attachment):
            return None
        if (csi := self._attached_volume(attachment)) is not None:
            request = csi_pb2.ControllerUnpublishVolumeRequest(
                volume_id=csi["volumeHandle"],
                node_id=attachment["metadata"]["annotations"][NODE_ID],
                secrets=await csi_drivers.secrets(self.client, csi.get(_SECRET)),
            )
            await driver.call(request)
        await finalizers.remove(self.client, ATTACHMENTS, attachment, _finalizer(attachment))
        return None

    def _attached_volume(self, attachment: Object) -> Object | None:
        """Return the CSI source from the PersistentVolume, or from the annotation if it is gone."""
        volume = self._volumes.get(attachment["spec"]["source"].get("persistentVolumeName") or "")
        if volume is not None:
            found: Object = volume["spec"]["csi"]
            return found
        noted = (attachment["metadata"].get("annotations") or {}).get(VOLUME)
        return json.loads(noted) if noted else None

    async def _say(self, attachment: Object, field: str, message: str, code: int = 0) -> None:
        """Write an error to the attachment's status only if it changed, since each write causes a
        retry.
        """
        status = attachment.get("status") or {"attached": False}
        if (status.get(field) or {}).get("message") != message:
            told: Object = {"message": message, "time": meta.format_time(self.clock.wall())}
            told |= {"errorCode": code} if code else {}
            new = {**attachment, "status": {**status, field: told}}
            await self.client.update(ATTACHMENTS, new, subresource="status")


def _finalizer(attachment: Object) -> str:
    return "external-attacher/" + str(attachment["spec"]["attacher"]).replace(".", "-")
