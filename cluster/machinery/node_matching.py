"""Decides whether a pod may run on a node, based on its selector, affinity and tolerations."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.machinery import node_selector
from cluster.machinery.meta import Object

ADDED = "raykube.dev/added"
"""The label of the nodes that raykube's autoscaler has added."""
HELD_FOR = "raykube.dev/held-for"
"""Annotates a node with the pods and volumes that keep the autoscaler from removing it."""
TO_BE_DELETED = "ToBeDeletedByClusterAutoscaler"
"""The taint that the cluster autoscaler gives to a node before it deletes it."""


def fits_affinity(spec: Object, node: Object) -> bool:
    """Return whether a node satisfies the pod's nodeSelector and required node affinity."""
    labels = node["metadata"].get("labels") or {}
    if not (spec.get("nodeSelector") or {}).items() <= labels.items():
        return False
    affinity = (spec.get("affinity") or {}).get("nodeAffinity") or {}
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    if required is None:
        return True
    return node_selector.any_term(required.get("nodeSelectorTerms") or (), node)


def untolerated(tolerations: Sequence[Object], node: Object, effects: Sequence[str]) -> bool:
    """Return whether the node has an untolerated taint with one of the given effects."""
    present = (node.get("spec") or {}).get("taints") or ()
    return any(
        taint["effect"] in effects and not any(tolerates(t, taint) for t in tolerations)
        for taint in present
    )


def tolerates(toleration: Object, taint: Object) -> bool:
    """Return whether a toleration matches a taint. An empty key or effect matches any value."""
    if toleration.get("effect") and toleration["effect"] != taint["effect"]:
        return False
    if toleration.get("key") and toleration["key"] != taint["key"]:
        return False
    if (toleration.get("operator") or "Equal") == "Exists":
        return True
    same_value = (toleration.get("value") or "") == (taint.get("value") or "")
    return bool(toleration.get("key")) and same_value
