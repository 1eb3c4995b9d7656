"""Selects the default StorageClass or IngressClass."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery import volume_matching
from cluster.machinery.meta import Object

STORAGE = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)
INGRESS = ("ingressclass.kubernetes.io/is-default-class",)


def is_default(class_: Object, markers: Iterable[str]) -> bool:
    annotations = class_["metadata"].get("annotations") or {}
    return any(annotations.get(marker) == "true" for marker in markers)


def newest(classes: Iterable[Object], markers: Iterable[str]) -> str:
    """Return the name of the newest default class, or "". Ties are broken by name."""
    marked = [each["metadata"] for each in classes if is_default(each, markers)]
    marked.sort(key=lambda metadata: str(metadata["name"]))
    found: Object = max(marked, key=lambda each: str(each.get("creationTimestamp", "")), default={})
    return str(found.get("name", ""))


def lacks_storage_class(claim: Object) -> bool:
    """Return whether a claim needs the default StorageClass. An explicit "" means no class."""
    annotated = volume_matching.annotated_class(claim) is not None
    return not annotated and (claim.get("spec") or {}).get("storageClassName") is None
