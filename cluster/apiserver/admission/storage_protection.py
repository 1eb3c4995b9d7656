"""StorageObjectInUseProtection: adds finalizers to volumes, claims and attribute classes.

The volume protection controllers remove them once the object is unused.
"""

from __future__ import annotations

from cluster.apiserver.admission.chain import Review

FINALIZERS = {
    ("", "persistentvolumeclaims"): "kubernetes.io/pvc-protection",
    ("", "persistentvolumes"): "kubernetes.io/pv-protection",
    ("storage.k8s.io", "volumeattributesclasses"): "kubernetes.io/vac-protection",
}


async def protect(review: Review) -> None:
    """Add the protection finalizer to a new object."""
    resource = review.resource
    finalizer = FINALIZERS.get((resource.group, resource.plural))
    new = review.creates(resource.plural, resource.group) if finalizer else None
    if new is None:
        return
    finalizers = new["metadata"].get("finalizers") or []
    if finalizer not in finalizers:
        new["metadata"]["finalizers"] = [*finalizers, finalizer]
