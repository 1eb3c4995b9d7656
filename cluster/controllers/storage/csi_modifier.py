"""Modifies CSI volumes whose claims switch to another VolumeAttributesClass.

As in upstream's external-resizer, the claim's `status.modifyVolumeStatus` shows the progress.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.storage import csi_drivers
from cluster.controllers.storage.csi_drivers import CsiDrivers
from cluster.controllers.storage.volume_expander import CLAIMS, VOLUMES, claim_of, is_bound
from cluster.machinery import local_volumes, meta
from cluster.machinery.meta import Object

ATTRIBUTES = "volumeattributesclasses.storage.k8s.io"
MODIFYING, FAILED = "ModifyingVolume", "ModifyVolumeError"
_RETRY_S, _INFEASIBLE_RETRY_S = 5.0, 300.0


class CsiModifier(Controller):
    """Applies VolumeAttributesClass changes by calling CSI drivers.

    It is enabled by `config["csi_folder"]`, the directory that contains the drivers' sockets.
    """

    name = "csi-modifier"
    account = "csi-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._drivers = CsiDrivers(context.config["csi_folder"])
        self._claims, self._volumes = self.informers.of(CLAIMS), self.informers.of(VOLUMES)
        self._attributes = self.informers.of(ATTRIBUTES)
        self._refused: dict[str, tuple[str, float]] = {}
        """By claim: the class that the driver rejected, and when to retry."""

    def watches(self) -> Sequence[Watch]:
        return [Watch(CLAIMS), Watch(VOLUMES, claim_of), Watch(ATTRIBUTES, self._askers)]

    def _askers(self, attributes: Object) -> Iterable[str]:
        return [meta.key(c) for c in self._claims.list() if target_of(c) == meta.name(attributes)]

    async def reconcile(self, key: str) -> Result | None:
        claim = self._claims.get(key)
        target = target_of(claim) if claim else ""
        wait_s = self._wait_s(key, target)
        if claim is None or not target:
            return None
        volume = self._volumes.get(claim["spec"].get("volumeName") or "")
        if volume is None or not is_bound(claim, volume):
            return None
        if "csi" not in volume["spec"] or local_volumes.is_local(volume):
            return None
        if await self._drivers.get(volume["spec"]["csi"]["driver"]) is None:
            return Result(_RETRY_S)  # The driver may have its own resizer sidecar.
        return Result(wait_s) if wait_s > 0 else await self._modify(claim, volume, target)

    def _wait_s(self, key: str, target: str) -> float:
        """Return the seconds to wait before retrying a claim's rejected VolumeAttributesClass
        change.
        """
        refused, until_s = self._refused.get(key, ("", 0.0))
        if refused == target:
            return until_s - self.clock.now()
        self._refused.pop(key, None)
        return 0.0

    async def _modify(self, claim: Object, volume: Object, target: str) -> Result | None:
        from cluster.csi.driver import CsiError

        attributes = self._attributes.get(target)
        if attributes is None:
            text = f'VolumeAttributesClass "{target}" does not exist.'
            self.events.event(claim, "Warning", "VolumeModifyFailed", text)
            await self._tell(claim, target, "Pending")
            return None  # The claim is reconciled again when the class is created.
        claim = await self._tell(claim, target, "InProgress")
        try:
            await self._call(volume, attributes)
        except CsiError as error:
            return await self._refuse(claim, target, error.code, str(error))
        await self.client.patch(
            VOLUMES, meta.name(volume), {"spec": {"volumeAttributesClassName": target}}
        )
        await self._finish(claim, target)
        return None

    async def _call(self, volume: Object, attributes: Object) -> None:
        """Call ControllerModifyVolume. Raises CsiError."""
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError

        csi, method = volume["spec"]["csi"], "ControllerModifyVolume"
        driver = await self._drivers.get(csi["driver"])
        if driver is None:
            text = f"there is no CSI driver {csi['driver']} on this manager's host"
            raise CsiError(method, "UNAVAILABLE", text)
        if text := await csi_drivers.why_no_attributes(driver, attributes):
            raise CsiError(method, "INVALID_ARGUMENT", text)
        marks = volume["metadata"].get("annotations") or {}
        secret = csi_drivers.noted_secret(marks, csi_drivers.MODIFY_SECRET)
        request = csi_pb2.ControllerModifyVolumeRequest(
            volume_id=csi["volumeHandle"],
            secrets=await csi_drivers.secrets(
                self.client, secret or csi.get("controllerExpandSecretRef")
            ),
            mutable_parameters=attributes.get("parameters") or {},
        )
        await driver.call(request)

    async def _refuse(self, claim: Object, target: str, code: str, text: str) -> Result:
        self.events.event(claim, "Warning", "VolumeModifyFailed", text)
        infeasible = code == "INVALID_ARGUMENT"
        pause_s = _INFEASIBLE_RETRY_S if infeasible else _RETRY_S
        self._refused[meta.key(claim)] = target, self.clock.now() + pause_s
        error = {"type": FAILED, "status": "True", "reason": code, "message": text}
        await self._tell(claim, target, "Infeasible" if infeasible else "InProgress", error)
        return Result(pause_s)

    async def _tell(
        self, claim: Object, target: str, status: str, error: Object | None = None
    ) -> Object:
        new = copy.deepcopy(claim)
        told = {"targetVolumeAttributesClassName": target, "status": status}
        new["status"]["modifyVolumeStatus"] = told
        now_s = self.clock.wall()
        if status != "Pending":
            meta.set_condition(new, {"type": MODIFYING, "status": "True"}, now_s)
        if error is not None:
            meta.set_condition(new, error, now_s)
        if new == claim:
            return claim
        return await self.client.update(CLAIMS, new, subresource="status")

    async def _finish(self, claim: Object, target: str) -> None:
        new = copy.deepcopy(claim)
        status = new["status"]
        del status["modifyVolumeStatus"]
        status["currentVolumeAttributesClassName"] = target
        conditions = status.get("conditions") or ()
        status["conditions"] = [c for c in conditions if c["type"] not in (MODIFYING, FAILED)]
        await self.client.update(CLAIMS, new, subresource="status")
        text = f'The volume has the attributes of "{target}" now'
        self.events.event(claim, "Normal", "VolumeModifySuccessful", text)


def target_of(claim: Object) -> str:
    """Return the name of the VolumeAttributesClass that is still to be applied to a claim, or
    "".
    """
    wanted = claim["spec"].get("volumeAttributesClassName") or ""
    status = claim.get("status") or {}
    reached = wanted == (status.get("currentVolumeAttributesClassName") or "")
    return "" if reached and not status.get("modifyVolumeStatus") else str(wanted)
