"""Expands volumes on the node, and reports the progress in the claim's status.

A resizer that supports recovery from failed expansions uses `allocatedResourceStatuses` to signal
that node expansion is pending. The node reports its progress in the same field. If an expansion is
infeasible, the resizer can retry it with another size.
"""

from __future__ import annotations

import copy
import errno
import logging

from cluster.client import Client
from cluster.kubelet.volumes.plugin import MountedVolume, NotExpanded, Plugin, VolumeSpec
from cluster.machinery import csi_names, meta, quantity
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)


CLAIMS = "persistentvolumeclaims"
ERROR = "NodeResizeError"
PENDING, IN_PROGRESS = "NodeResizePending", "NodeResizeInProgress"
INFEASIBLE = "NodeResizeInfeasible"
_DONE = ("Resizing", "FileSystemResizePending", "ControllerResizeError", ERROR)


def is_due(claim: Object, volume: Object) -> bool:
    """Whether the volume is larger than its claim's capacity, and the resizer has finished."""
    has = ((claim.get("status") or {}).get("capacity") or {}).get("storage") or "0"
    larger = quantity.parse(volume["spec"]["capacity"]["storage"]) > quantity.parse(has)
    return larger and _step(claim) in ("", PENDING, IN_PROGRESS)


def _step(claim: Object) -> str:
    statuses = (claim.get("status") or {}).get("allocatedResourceStatuses") or {}
    return str(statuses.get("storage") or "")


async def follow(client: Client, plugin: Plugin, wanted: VolumeSpec, placed: MountedVolume) -> None:
    """Expand a mounted volume to its PersistentVolume's size, and update the claim.

    A volume that cannot be expanded online (EBUSY) stays pending until the next pod mounts it.
    Errors that should be retried raise NotExpanded.
    """
    claim, volume = wanted.claim, wanted.volume
    if claim is None or volume is None or wanted.read_only or not is_due(claim, volume):
        return
    if _step(claim) == PENDING:
        begun = {"allocatedResourceStatuses": {"storage": IN_PROGRESS}}
        claim = await _tell(client, claim, begun)
    try:
        await plugin.expand(wanted, placed)
    except NotExpanded as error:
        if not await _failed(client, claim, volume, error):
            raise
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise
        log.info("cannot expand volume %s yet: %s", wanted.identity, error.strerror)
    else:
        await _tell(client, claim, _grown(claim, volume))


async def catch_up(plugin: Plugin, wanted: VolumeSpec, placed: MountedVolume, size: str) -> str:
    """Expand a shared volume whose claim another node has already marked as expanded.

    `size` is the result of the previous call for this mount, or "". Return the claim's capacity.
    """
    claim = wanted.claim
    if claim is None or "ReadWriteMany" not in (claim["spec"].get("accessModes") or ()):
        return ""
    capacity: str = ((claim.get("status") or {}).get("capacity") or {}).get("storage", "")
    is_needed = csi_names.NO_NODE_EXPANSION not in (claim["metadata"].get("annotations") or {})
    if size not in ("", capacity) and is_needed and not wanted.read_only:
        await plugin.expand(wanted, placed)
    return capacity


def _grown(claim: Object, volume: Object) -> Object:
    status = claim.get("status") or {}
    return {
        "capacity": {**(status.get("capacity") or {}), **volume["spec"]["capacity"]},
        "conditions": [c for c in status.get("conditions") or () if c["type"] not in _DONE],
        "allocatedResourceStatuses": None,
    }


async def _failed(client: Client, claim: Object, volume: Object, error: NotExpanded) -> bool:
    """Record a failed expansion in the claim, and return whether to stop retrying.

    Retries stop if the expansion is infeasible, or if it has failed before and the requested size
    has since changed.
    """
    if not error.is_final:
        return False
    asked = claim["spec"]["resources"]["requests"]["storage"]
    other = quantity.parse(asked) != quantity.parse(volume["spec"]["capacity"]["storage"])
    failed_before = meta.condition_is(claim, ERROR)
    told = copy.deepcopy(claim)
    text = f"failed to expand pvc with {error}"
    condition = {"type": ERROR, "status": "True", "message": text}
    meta.set_condition(told, condition, client.seams.clock.wall())
    status = {"conditions": told["status"]["conditions"]}
    is_over = bool(_step(claim)) and (error.is_infeasible or (other and failed_before))
    if is_over:
        status["allocatedResourceStatuses"] = {"storage": INFEASIBLE}
    await _tell(client, claim, status)
    return is_over


async def _tell(client: Client, claim: Object, status: Object) -> Object:
    metadata = claim["metadata"]
    told: Object = await client.patch(
        CLAIMS, metadata["name"], {"status": status}, metadata["namespace"], subresource="status"
    )
    return told
