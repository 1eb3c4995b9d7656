"""Expands volumes whose claims request more storage.

As in upstream's resizer, the driver expands the volume (`expand`), its capacity is updated, and the
claim then waits (FileSystemResizePending) for the node to grow the file system. If the node has
nothing to do, the claim gets the new size immediately.

`allocatedResourceStatuses` shows the current step, or that the request is infeasible. A user may
then request a smaller size, as long as it exceeds the claim's current capacity.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.machinery import local_volumes, meta, quantity
from cluster.machinery.meta import Object

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
_RETRY_S = 5.0
RESIZING, PENDING = "Resizing", "FileSystemResizePending"
PENDING_TEXT = (
    "Waiting for user to (re-)start a pod to finish file system resize of volume on node."
)


CONTROLLER, CONTROLLER_INFEASIBLE = "ControllerResizeInProgress", "ControllerResizeInfeasible"
NODE, NODE_INFEASIBLE = "NodeResizePending", "NodeResizeInfeasible"


class NotExpanded(Exception):
    """The expansion failed. The error becomes an event and is retried."""

    def __init__(self, text: str, *, is_infeasible: bool = False) -> None:
        """Create the error.

        `is_infeasible` means that the volume can never reach the requested size.
        """
        super().__init__(text)
        self.is_infeasible = is_infeasible


class VolumeExpander(Controller):
    """Expands volumes of the built-in provisioner. Other drivers have their own resizers."""

    name = "persistentvolume-expander"
    account = "expand-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._claims = self.informers.of(CLAIMS)
        self._volumes = self.informers.of(VOLUMES)

    def watches(self) -> Sequence[Watch]:
        return [Watch(CLAIMS), Watch(VOLUMES, claim_of)]

    def serves(self, volume: Object) -> bool:
        return local_volumes.is_local(volume)

    async def is_here(self, volume: Object) -> bool:
        """Whether this controller can reach the driver. If not, the driver may have a sidecar."""
        return True

    async def expand(self, volume: Object, size: str) -> bool:
        """Expand a volume and return whether the node must resize it too. Raises NotExpanded."""
        return True

    async def reconcile(self, key: str) -> Result | None:
        claim = self._claims.get(key)
        if claim is None or claim["metadata"].get("deletionTimestamp"):
            return None
        volume = self._volumes.get(claim["spec"].get("volumeName") or "")
        if volume is None or not self.serves(volume) or not is_bound(claim, volume):
            return None
        if not is_due(claim, volume):
            return None
        if not await self.is_here(volume):
            return Result(_RETRY_S)
        wanted = claim["spec"]["resources"]["requests"]["storage"]
        return await self._grow(claim, volume, wanted)

    async def _grow(self, claim: Object, volume: Object, wanted: str) -> Result | None:
        now_s = self.clock.wall()
        claim = await self._begin(claim, wanted, now_s)
        try:
            on_node = await self.expand(volume, wanted)
        except NotExpanded as error:
            if error.is_infeasible:
                await self._set_step(claim, wanted, CONTROLLER_INFEASIBLE)
            text = f"resize volume {meta.name(volume)} failed: {error}"
            self.events.event(claim, "Warning", "VolumeResizeFailed", text)
            return Result(_RETRY_S)
        spec = {"capacity": {**volume["spec"]["capacity"], "storage": wanted}}
        # Update the claim first: a node that sees the new size may finish before the next write.
        await self._tell(claim, wanted, now_s, on_node=on_node)
        await self.client.patch(VOLUMES, meta.name(volume), {"spec": spec})
        return None

    async def _begin(self, claim: Object, size: str, now_s: float) -> Object:
        if meta.condition_is(claim, RESIZING) and _is_at(claim, size, CONTROLLER_INFEASIBLE):
            return claim  # The expansion is being retried.
        new = copy.deepcopy(claim)
        meta.set_condition(new, {"type": RESIZING, "status": "True"}, now_s)
        return await self._set_step(new, size, CONTROLLER)

    async def _set_step(self, claim: Object, size: str, step: str) -> Object:
        new = copy.deepcopy(claim)
        _note_step(new["status"], size, step)
        return await self.client.update(CLAIMS, new, subresource="status")

    async def _tell(self, claim: Object, size: str, now_s: float, *, on_node: bool) -> None:
        new = copy.deepcopy(claim)
        status = new["status"]
        _note_step(status, size, NODE if on_node else "")
        status["conditions"] = [c for c in status["conditions"] if c["type"] != RESIZING]
        if on_node:
            condition = {"type": PENDING, "status": "True", "message": PENDING_TEXT}
            meta.set_condition(new, condition, now_s)
            text = "Require file system resize of volume on node"
            self.events.event(claim, "Normal", "FileSystemResizeRequired", text)
        else:
            status["capacity"] = {**(status.get("capacity") or {}), "storage": size}
            self.events.event(claim, "Normal", "VolumeResizeSuccessful", "Resize volume succeeded")
        await self.client.update(CLAIMS, new, subresource="status")


def _note_step(status: Object, size: str, step: str) -> None:
    """Set the requested size and the resize state in a claim's status.

    An empty `step` clears the state, which means that the expansion is complete.
    """
    status["allocatedResources"] = {**(status.get("allocatedResources") or {}), "storage": size}
    statuses = {**(status.get("allocatedResourceStatuses") or {}), "storage": step}
    status["allocatedResourceStatuses"] = {name: each for name, each in statuses.items() if each}


def _is_at(claim: Object, size: str, step: str) -> bool:
    status = claim["status"]
    steps, sizes = status.get("allocatedResourceStatuses"), status.get("allocatedResources")
    return (steps or {}).get("storage") == step and (sizes or {}).get("storage") == size


def is_due(claim: Object, volume: Object) -> bool:
    """Whether a claim needs a resize.

    This is the case if it requests more than the volume has, or has lowered its request after an
    infeasible resize.
    """
    wanted = quantity.parse(claim["spec"]["resources"]["requests"]["storage"])
    has = quantity.parse(volume["spec"]["capacity"]["storage"])
    statuses = (claim.get("status") or {}).get("allocatedResourceStatuses") or {}
    return wanted > has or (wanted < has and statuses.get("storage") == NODE_INFEASIBLE)


def claim_of(volume: Object) -> Iterable[str]:
    reference = volume["spec"].get("claimRef")
    return [f"{reference['namespace']}/{reference['name']}"] if reference else []


def is_bound(claim: Object, volume: Object) -> bool:
    phase = (claim.get("status") or {}).get("phase")
    reference = volume["spec"].get("claimRef") or {}
    return phase == "Bound" and reference.get("uid") == claim["metadata"]["uid"]
