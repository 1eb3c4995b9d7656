"""Writes a pod's ResourceClaims before binding, and waits for their devices."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Sequence

from cluster.machinery import claim_devices, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.scheduler.devices import extended_resources
from cluster.scheduler.framework.effects import Handle, Unbindable
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.device_claims import CLAIMS, FINALIZER, allocation, reserved

BINDING_TIMEOUT_S = 600.0
"""The timeout for device binding, like upstream's BindingTimeout."""
_LOOK_S = 0.5
_TRIES = 10


def is_waiting(claim: Object, told: Object) -> bool:
    """Whether a ResourceClaim is still unallocated in the API, and has not been deleted or
    replaced.

    `claim` is the scheduler's copy, and `told` is the version that the API server reported.
    """
    metadata = told["metadata"]
    same = metadata.get("uid") == claim["metadata"].get("uid")
    return same and not metadata.get("deletionTimestamp") and not allocation(told)


async def reserve(handle: Handle, pod: PodInfo, key: str) -> None:
    """Add the pod to a claim's `reservedFor` in the API. Raises Unbindable or ApiError.

    Conflicts are retried, because other pods may reserve the claim concurrently. The assumed
    version of the claim is discarded after the first write.
    """
    catalog = handle.columns.catalog
    is_written = all(meta.key(claim) != key for claim in catalog.assumed(CLAIMS))
    claim = catalog.get(CLAIMS, key)
    for _ in range(_TRIES):
        if claim is None or not allocation(claim):
            raise Unbindable(f"claim {key} is no longer allocated")
        new = reserved(claim, pod)
        if new is claim and is_written:
            return
        try:
            await _write(handle, new)
            return
        except ApiError as error:
            if error.code != 409:
                raise
        claim, is_written = await _newer(handle, new)
    raise Unbindable(f"failed to reserve claim {key}: too many write conflicts")


async def _newer(handle: Handle, wanted: Object) -> tuple[Object | None, bool]:
    """Fetch the latest version of a ResourceClaim, and copy in the status of `wanted` if
    unallocated.

    Return the claim and whether its allocation is already stored in the API. The claim is None if
    it was deleted or has been allocated different devices.
    """
    metadata = wanted["metadata"]
    told = await handle.client.find(CLAIMS, metadata["name"], metadata["namespace"])
    if told is None or told["metadata"]["uid"] != metadata["uid"]:
        return None, False
    if not allocation(told):
        return {**told, "status": wanted["status"]}, False
    return (told if allocation(told) == allocation(wanted) else None), True


async def _write(handle: Handle, claim: Object) -> None:
    """Add the protection finalizer to a ResourceClaim, and then update the claim's status."""
    metadata = claim["metadata"]
    if FINALIZER not in (metadata.get("finalizers") or ()):
        finalizers = [*(metadata.get("finalizers") or ()), FINALIZER]
        protected = {**claim, "metadata": {**metadata, "finalizers": finalizers}}
        metadata = (await handle.client.update(CLAIMS, protected))["metadata"]
    await handle.client.update(CLAIMS, {**claim, "metadata": metadata}, subresource="status")


async def create_for_extended_resources(
    handle: Handle, pod: PodInfo, claim: Object, mappings: Sequence[Object]
) -> None:
    """Create the generated claim and record it in the pod's status for the kubelet."""
    await _delete(handle, _of_earlier_tries(handle, pod))
    metadata = {**claim["metadata"], "finalizers": [FINALIZER]}
    del metadata["name"], metadata["uid"]
    head = {"apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": metadata}
    created = await handle.client.create(CLAIMS, {**head, "spec": claim["spec"]})
    catalog = handle.columns.catalog
    catalog.restore(CLAIMS, meta.key(claim))
    full = {**created, "status": claim["status"]}
    catalog.assume(CLAIMS, full, stands=functools.partial(is_waiting, created))
    await handle.client.update(CLAIMS, full, subresource="status")
    told = {"resourceClaimName": created["metadata"]["name"], "requestMappings": [*mappings]}
    await handle.binder.patch_status(pod.pod, {"extendedResourceClaimStatus": told})


def _of_earlier_tries(handle: Handle, pod: PodInfo) -> list[Object]:
    """Return the pod's generated claims that are left over from failed binding attempts."""
    found = handle.columns.catalog.list(CLAIMS)
    return [
        claim
        for claim in found
        if extended_resources.is_claim_of(pod, claim) and claim["metadata"]["uid"] != f"<{pod.uid}>"
    ]


async def _delete(handle: Handle, claims: Iterable[Object]) -> None:
    for claim in claims:
        metadata = claim["metadata"]
        kept = [f for f in metadata.get("finalizers") or () if f != FINALIZER]
        patch = {"metadata": {"uid": metadata["uid"], "finalizers": kept}}
        key = metadata["name"], metadata["namespace"]
        await handle.client.patch(CLAIMS, key[0], patch, key[1])
        await handle.client.delete(CLAIMS, *key, uid=metadata["uid"])


async def until_ready(handle: Handle, key: str, timeout_s: float) -> None:
    """Wait for the binding conditions of a claim's devices. Raises Unbindable or ApiError.

    If a device fails, the claim is deallocated so that other devices can be chosen.
    """
    clock = handle.seams.clock
    until_s = clock.now() + timeout_s
    while (claim := handle.columns.catalog.get(CLAIMS, key)) is not None:
        failed, waiting = binding(claim)
        if not failed and not waiting:
            return
        if failed or clock.now() > until_s:
            await _give_back(handle, claim)
            raise Unbindable(f"claim {key}: {failed or 'timed out'}: {', '.join(waiting)}")
        await clock.sleep(_LOOK_S)


def binding(claim: Object) -> tuple[str, list[str]]:
    """Return why a claim's device failed to bind, if one did, and the pending binding
    conditions.
    """
    told = {
        claim_devices.identity(d): _true(d)
        for d in (claim.get("status") or {}).get("devices") or ()
    }
    waiting: list[str] = []
    for result in claim_devices.results(claim):
        true = told.get(claim_devices.identity(result), set())
        if failures := true & {*(result.get("bindingFailureConditions") or ())}:
            return f"device {result['device']} has {sorted(failures)[0]}", waiting
        waiting += [c for c in result.get("bindingConditions") or () if c not in true]
    return "", waiting


def _true(device: Object) -> set[str]:
    return {c["type"] for c in device.get("conditions") or () if c["status"] == "True"}


async def _give_back(handle: Handle, claim: Object) -> None:
    now = await handle.client.get(CLAIMS, claim["metadata"]["name"], claim["metadata"]["namespace"])
    await deallocate(handle, now)


async def deallocate(handle: Handle, claim: Object) -> None:
    """Free a claim's devices. Raises ApiError if the claim has changed."""
    gone = ("allocation", "reservedFor", "devices")
    status = {
        part: value for part, value in (claim.get("status") or {}).items() if part not in gone
    }
    await handle.client.update(CLAIMS, {**claim, "status": status}, subresource="status")
