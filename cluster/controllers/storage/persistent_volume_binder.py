"""Binds PersistentVolumeClaims to PersistentVolumes, and releases volumes.

The volume's claimRef is written first and is authoritative. All other writes are derived from it,
so the next reconciliation recovers from a crash between two writes. Provisioners create volumes
based on the annotations that this controller adds to the claim.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.storage.provisioner import PROVISIONED_BY
from cluster.machinery import default_classes, meta
from cluster.machinery import volume_matching as matching
from cluster.machinery.meta import Object

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
CLASSES = "storageclasses.storage.k8s.io"
BOUND_BY_US = "pv.kubernetes.io/bound-by-controller"
BIND_COMPLETED = "pv.kubernetes.io/bind-completed"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
PROVISIONER = "volume.kubernetes.io/storage-provisioner"
PRE_RESIZE_CAPACITY = "volume.alpha.kubernetes.io/pre-resize-capacity"
OLD_PROVISIONER = "volume.beta.kubernetes.io/storage-provisioner"


class PersistentVolumeBinder(Controller):
    """The volume binder. Its queue holds claim keys, and "volume:NAME" for volumes.

    It uses a single worker, so that two claims cannot race for a volume within this process. Races
    between processes are resolved by the volume's resource version.
    """

    name = "persistentvolume-binder"
    account = "persistent-volume-binder"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._claims = self.informers.indexed(CLAIMS, "named volume", _named_volume)
        self._volumes = self.informers.indexed(VOLUMES, "named claim", _named_claim)
        self._classes = self.informers.of(CLASSES)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(CLAIMS, self._keys_of_claim),
            Watch(VOLUMES, self._keys_of_volume),
            Watch(CLASSES, lambda _: self._waiting()),
        ]

    def _keys_of_claim(self, claim: Object) -> list[str]:
        reserved = map(meta.name, self._volumes.by_index("named claim", meta.key(claim)))
        return [meta.key(claim), *(f"volume:{name}" for name in (*_named_volume(claim), *reserved))]

    def _keys_of_volume(self, volume: Object) -> list[str]:
        """Return the keys of a volume and its claims. A free volume concerns all pending claims."""
        naming = map(meta.key, self._claims.by_index("named volume", meta.name(volume)))
        return [f"volume:{meta.name(volume)}", *naming, *(_named_claim(volume) or self._waiting())]

    def _waiting(self) -> list[str]:
        return [
            meta.key(claim)
            for claim in self._claims.list()
            if (claim.get("status") or {}).get("phase") in (None, "Pending")
        ]

    async def reconcile(self, key: str) -> Result | None:
        if key.startswith("volume:"):
            volume = self._volumes.get(key.removeprefix("volume:"))
            if volume is not None:
                await self._settle_volume(volume)
            return None
        claim = self._claims.get(key)
        if claim is not None and (_is_completed(claim) or not pods.is_deleting(claim)):
            await self._settle_claim(claim)
        return None

    async def _settle_claim(self, claim: Object) -> None:
        named = claim["spec"].get("volumeName")
        completed = _is_completed(claim)
        if not named and not completed:
            await self._find(claim)
            return
        volume = self._volumes.get(named or "")
        ours = volume is not None and (
            not volume["spec"].get("claimRef") or matching.is_bound_to(volume, claim)
        )
        if volume is not None and ours:
            await self._bind_named(claim, volume, completed)
        elif completed:
            await self._mark_lost(claim, volume)
        elif volume is not None:
            message = f'volume "{named}" already bound to a different claim: see its spec.claimRef'
            self.events.event(claim, "Warning", "FailedBinding", message)

    async def _mark_lost(self, claim: Object, volume: Object | None) -> None:
        old = claim.get("status") or {}
        if old.get("phase") == "Lost":
            return
        of_volume = ("accessModes", "capacity", "currentVolumeAttributesClassName")
        status = {k: v for k, v in old.items() if k not in of_volume} | {"phase": "Lost"}
        await self.client.update(CLAIMS, {**claim, "status": status}, subresource="status")
        reason, cause = "ClaimLost", "does not exist"
        if volume is not None:
            reason, cause = "ClaimMisbound", "is bound to another claim"
        message = f'the claim has lost its volume: "{claim["spec"].get("volumeName", "")}" {cause}'
        self.events.event(claim, "Warning", reason, message)

    async def _bind_named(self, claim: Object, volume: Object, completed: bool) -> None:
        """Bind a claim to the volume that it names, provided that the volume matches."""
        settled = completed or volume["spec"].get("claimRef")
        wrong = None if settled else matching.mismatch(volume, claim)
        if wrong is None:
            await self._bind(claim, volume)
            return
        message = f'Cannot bind to requested volume "{meta.name(volume)}": {wrong}'
        self.events.event(claim, "Warning", "VolumeMismatch", message)

    async def _find(self, claim: Object) -> None:
        name = matching.class_of(claim)
        storage_class = self._classes.get(name) if name else None
        annotations = claim["metadata"].get("annotations") or {}
        late = (storage_class or {}).get("volumeBindingMode") == "WaitForFirstConsumer"
        volume = matching.match(claim, self._volumes.list())
        reserved = volume is not None and matching.is_bound_to(volume, claim)
        # With late binding, only the scheduler knows which free volumes the pod can reach.
        if volume is not None and (reserved or not late):
            await self._bind(claim, volume)
        elif late and SELECTED_NODE not in annotations:
            message = "waiting for first consumer to be created before binding"
            self.events.event(claim, "Normal", "WaitForFirstConsumer", message)
        elif default := self._default_class(claim):
            spec = {**claim["spec"], "storageClassName": default}
            await self.client.update(CLAIMS, {**claim, "spec": spec})
        elif storage_class is not None:
            await self._ask_provisioner(claim, storage_class["provisioner"])
        elif name:
            message = f'storageclass.storage.k8s.io "{name}" not found'
            self.events.event(claim, "Warning", "ProvisioningFailed", message)
        else:
            message = "no persistent volumes available for this claim and no storage class is set"
            self.events.event(claim, "Normal", "FailedBinding", message)

    def _default_class(self, claim: Object) -> str:
        """Return the default StorageClass to assign retroactively to a claim without a class, or
        "".
        """
        if not default_classes.lacks_storage_class(claim):
            return ""
        return default_classes.newest(self._classes.list(), default_classes.STORAGE)

    async def _ask_provisioner(self, claim: Object, provisioner: str) -> None:
        if provisioner == "kubernetes.io/no-provisioner":
            message = "no volume fits, and volumes of this storage class are not provisioned"
            self.events.event(claim, "Warning", "ProvisioningFailed", message)
            return
        annotations = claim["metadata"].get("annotations") or {}
        marks = {PROVISIONER: provisioner, OLD_PROVISIONER: provisioner}
        if not marks.items() <= annotations.items():
            metadata = {**claim["metadata"], "annotations": {**annotations, **marks}}
            await self.client.update(CLAIMS, {**claim, "metadata": metadata})
        message = (
            "Waiting for a volume to be created either by the external provisioner"
            f" '{provisioner}' or manually by the system administrator"
        )
        self.events.event(claim, "Normal", "ExternalProvisioning", message)

    async def _bind(self, claim: Object, volume: Object) -> None:
        """Bind a claim to a volume, by updating both objects and setting their phases to Bound.

        The volume is written first. Writes that have already been made are skipped.
        """
        volume = await self._bind_volume(claim, volume)
        await self._write_volume_phase(volume, "Bound")
        annotations = claim["metadata"].get("annotations") or {}
        ours = not claim["spec"].get("volumeName")
        if ours or BIND_COMPLETED not in annotations:
            marks = {BIND_COMPLETED: "yes", **({BOUND_BY_US: "yes"} if ours else {})}
            metadata = {**claim["metadata"], "annotations": {**annotations, **marks}}
            spec = {**claim["spec"], "volumeName": meta.name(volume)}
            claim = await self.client.update(CLAIMS, {**claim, "metadata": metadata, "spec": spec})
        status: Object = {"phase": "Bound", "accessModes": volume["spec"].get("accessModes") or []}
        # After binding, the expander updates the capacity.
        if (claim.get("status") or {}).get("phase") != "Bound":
            status["capacity"] = dict(volume["spec"].get("capacity") or {})
            if before := _annotations(volume).get(PRE_RESIZE_CAPACITY):
                status["capacity"]["storage"] = before  # The file system has yet to be expanded.
            if attributes := volume["spec"].get("volumeAttributesClassName"):
                status["currentVolumeAttributesClassName"] = attributes
        await self._write_phase(claim, status)

    async def _bind_volume(self, claim: Object, volume: Object) -> Object:
        reference = volume["spec"].get("claimRef") or {}
        metadata = claim["metadata"]
        if reference.get("uid") == metadata["uid"]:
            return volume
        new = copy.deepcopy(volume)
        new["spec"]["claimRef"] = {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "namespace": metadata["namespace"],
            "name": metadata["name"],
            "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
        }
        if not reference:
            annotations = new["metadata"].get("annotations") or {}
            new["metadata"]["annotations"] = {**annotations, BOUND_BY_US: "yes"}
        return await self.client.update(VOLUMES, new)

    async def _settle_volume(self, volume: Object) -> None:
        reference = volume["spec"].get("claimRef")
        if not reference or not reference.get("uid"):
            await self._write_volume_phase(volume, "Available")
            return
        key = f"{reference['namespace']}/{reference['name']}"
        claim = self._claims.get(key)
        if claim is None or claim["metadata"]["uid"] != reference["uid"]:
            # A release is irreversible, so confirm with the API server.
            claim = await self.client.find(CLAIMS, reference["name"], reference["namespace"])
        if claim is None or claim["metadata"]["uid"] != reference["uid"]:
            await self._release(volume)
        elif _named_volume(claim) not in ([], [meta.name(volume)]):
            await self._unbind(volume)

    async def _unbind(self, volume: Object) -> None:
        """Free a volume whose claim was bound to another volume."""
        policy = volume["spec"].get("persistentVolumeReclaimPolicy")
        if PROVISIONED_BY in _annotations(volume) and policy == "Delete":
            await self._release(volume)
            return
        new = copy.deepcopy(volume)
        if _annotations(new).pop(BOUND_BY_US, None) is None:
            del new["spec"]["claimRef"]["uid"]  # The user's reservation stays.
        else:
            del new["spec"]["claimRef"]
        await self.client.update(VOLUMES, new)

    async def _release(self, volume: Object) -> None:
        """Mark a volume Released, or Failed if no provisioner can apply its reclaim policy."""
        if (volume.get("status") or {}).get("phase") == "Failed":
            return
        if _is_reclaimable(volume):
            await self._write_volume_phase(volume, "Released")
            return
        policy = volume["spec"]["persistentVolumeReclaimPolicy"]
        message = f"no provisioner can {policy.lower()} this volume: remove it and its data by hand"
        await self._write_volume_phase(volume, "Failed", message)
        self.events.event(volume, "Warning", f"VolumeFailed{policy}", message)

    async def _write_volume_phase(self, volume: Object, phase: str, message: str = "") -> None:
        old = volume.get("status") or {}
        if old.get("phase") != phase:
            now = meta.format_time(self.clock.wall())
            status = {**old, "phase": phase, "message": message, "lastPhaseTransitionTime": now}
            await self.client.update(VOLUMES, {**volume, "status": status}, subresource="status")

    async def _write_phase(self, claim: Object, wanted: Object) -> None:
        old = claim.get("status") or {}
        if not wanted.items() <= old.items():
            new = {**claim, "status": {**old, **wanted}}
            await self.client.update(CLAIMS, new, subresource="status")


def _annotations(obj: Object) -> dict[str, str]:
    return obj["metadata"].get("annotations") or {}


def _is_completed(claim: Object) -> bool:
    return BIND_COMPLETED in _annotations(claim)


def _named_volume(claim: Object) -> list[str]:
    name = claim["spec"].get("volumeName")
    return [name] if name else []


def _named_claim(volume: Object) -> list[str]:
    reference = volume["spec"].get("claimRef")
    return [f"{reference.get('namespace')}/{reference.get('name')}"] if reference else []


def _is_reclaimable(volume: Object) -> bool:
    policy = volume["spec"].get("persistentVolumeReclaimPolicy")
    if policy != "Delete":
        return bool(policy != "Recycle")
    if provisioner := _annotations(volume).get(PROVISIONED_BY):
        return not provisioner.startswith("kubernetes.io/")
    return "csi" in volume["spec"]
