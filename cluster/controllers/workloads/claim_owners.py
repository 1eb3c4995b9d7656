"""Computes the owner references of a StatefulSet's claims from its retention policy.

Deleting an owner also deletes the claim and its data, so unknown references are left unchanged.
This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.machinery import meta
from cluster.machinery.meta import Object


def corrected(
    claim: Object, owner: Object, pod: Object, wanted: Object | None
) -> list[Object] | None:
    """Return the claim's new owner references, or None if they should not change.

    `wanted` is the StatefulSet or pod that should own the claim, if any.
    """
    present = claim["metadata"].get("ownerReferences") or []
    ours = [reference for reference in present if _is_of(reference, (owner, pod))]
    uids = {owner["metadata"]["uid"], pod["metadata"]["uid"]}
    if any(reference["uid"] not in uids for reference in ours):
        return None  # Owned by an earlier set with this name; the garbage collector handles that.
    others = [reference for reference in present if reference not in ours]
    if _deletes(owner) and any(reference.get("controller") for reference in others):
        return others if ours else None  # Two controllers would compete for the claim.
    right = [meta.owner_reference(wanted)] if wanted else []
    return None if ours == right else [*others, *right]


def awaits_collection(claim: Object, owner: Object, ordinal: int) -> bool:
    """Whether a scale-down handed the claim to this ordinal's pod, to be deleted with that pod."""
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    owners = {(r["kind"], r["name"]) for r in claim["metadata"].get("ownerReferences") or ()}
    return (
        policy.get("whenScaled") == "Delete" and ("Pod", f"{meta.name(owner)}-{ordinal}") in owners
    )


def _is_of(reference: Object, objects: Sequence[Object]) -> bool:
    named = reference.get("apiVersion"), reference.get("kind"), reference.get("name")
    return any(named == (o["apiVersion"], o["kind"], o["metadata"]["name"]) for o in objects)


def _deletes(owner: Object) -> bool:
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    return "Delete" in (policy.get("whenDeleted"), policy.get("whenScaled"))
