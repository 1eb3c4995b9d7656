"""Finds the smallest PersistentVolume that satisfies a claim.

This follows upstream's FindMatchingVolume.
"""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery import meta, quantity, selectors
from cluster.machinery.meta import Object

CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
"""The legacy form of `storageClassName`."""


def annotated_class(obj: Object) -> str | None:
    """Return the legacy class annotation of a volume or claim, or None if it has none."""
    name: str | None = ((obj.get("metadata") or {}).get("annotations") or {}).get(CLASS_ANNOTATION)
    return name


def class_of(obj: Object) -> str:
    """Return the storage class of a volume or claim.

    As in Kubernetes, the annotation has priority.
    """
    name = annotated_class(obj)
    return name if name is not None else str(obj["spec"].get("storageClassName") or "")


def is_bound_to(volume: Object, claim: Object) -> bool:
    """Return whether the volume's `claimRef` refers to this claim.

    A reference without a UID, as set by a user to reserve the volume, also counts.
    """
    reference = volume["spec"].get("claimRef")
    if not reference:
        return False
    metadata = claim["metadata"]
    named = (reference.get("namespace"), reference.get("name"))
    if named != (metadata["namespace"], metadata["name"]):
        return False
    return reference.get("uid") in (None, "", metadata["uid"])


def size_of(volume: Object) -> int:
    return quantity.parse((volume["spec"].get("capacity") or {}).get("storage", "0"))


def fits(volume: Object, claim: Object) -> bool:
    return mismatch(volume, claim) is None


def mismatch(volume: Object, claim: Object) -> str | None:
    """Return the reason why the claim cannot use this volume, or "".

    A volume that is reserved for the claim may have a different storage class.
    """
    spec, wanted = volume["spec"], claim["spec"]
    asked = ((wanted.get("resources") or {}).get("requests") or {}).get("storage", "0")
    if volume["metadata"].get("deletionTimestamp"):
        return f'the volume is marked for deletion "{meta.name(volume)}"'
    if size_of(volume) < quantity.parse(asked):
        return "requested PV is too small"
    if not is_bound_to(volume, claim) and class_of(volume) != class_of(claim):
        return "storageClassName does not match"
    if (spec.get("volumeAttributesClassName") or "") != (
        wanted.get("volumeAttributesClassName") or ""
    ):
        return "volumeAttributesClassName does not match"
    if (spec.get("volumeMode") or "Filesystem") != (wanted.get("volumeMode") or "Filesystem"):
        return "incompatible volumeMode"
    modes = set(wanted.get("accessModes") or ()) <= set(spec.get("accessModes") or ())
    return None if modes else "incompatible accessMode"


def match(claim: Object, volumes: Iterable[Object]) -> Object | None:
    """Return a volume reserved for the claim, or else the best suitable free one.

    Fewer access modes are better, and then a smaller size.
    """
    selector = selector_of(claim)
    suitable = [volume for volume in volumes if suits(volume, claim, selector)]
    return min(
        suitable,
        key=lambda v: (
            not is_bound_to(v, claim),
            len(v["spec"].get("accessModes") or ()),
            size_of(v),
            meta.name(v),
        ),
        default=None,
    )


def selector_of(claim: Object) -> selectors.LabelSelector:
    given = claim["spec"].get("selector")
    return selectors.from_object(given) if given else selectors.EVERYTHING


def suits(volume: Object, claim: Object, selector: selectors.LabelSelector) -> bool:
    """Return whether a claim can be bound to a volume.

    The volume must satisfy the claim's requirements. It must also be reserved for the claim, or be
    available and match the claim's selector.
    """
    if not fits(volume, claim):
        return False
    if volume["spec"].get("claimRef"):
        return is_bound_to(volume, claim)
    phase = (volume.get("status") or {}).get("phase")
    available = phase in (None, "Pending", "Available")
    return available and selector.matches(volume["metadata"].get("labels"))
