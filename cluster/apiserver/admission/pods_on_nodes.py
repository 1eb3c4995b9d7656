"""Admission plugins that depend on a pod's node.

These are upstream's PodTopologyLabels, NodeDeclaredFeatureValidator and PodResizeValidator.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping

from cluster.apiserver.admission.chain import Review
from cluster.machinery import declared_features, quantity, status
from cluster.machinery.meta import Object
from cluster.machinery.quota import pods

FindNode = Callable[[str], Awaitable[Object | None]]
TOPOLOGY = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


class PodsOnNodes:
    """The admission plugins that look up a pod's node.

    `find_node` returns a node by name, or None. `labels_of` returns a node's cached labels.
    """

    def __init__(self, find_node: FindNode, labels_of: Callable[[str], Mapping[str, str]]) -> None:
        self._find_node, self._labels_of = find_node, labels_of

    async def copy_topology(self, review: Review) -> None:
        """PodTopologyLabels: copy the node's zone and region labels to a pod when it is bound."""
        written = review.new
        if written is None or review.operation != "create":
            return
        if review.subresource == "binding":
            name = (written.get("target") or {}).get("name")
        else:
            name = (written.get("spec") or {}).get("nodeName") if not review.subresource else ""
        known = self._labels_of(name) if name else {}
        found = {key: known[key] for key in TOPOLOGY if key in known}
        if found:
            metadata = written["metadata"]
            metadata["labels"] = (metadata.get("labels") or {}) | found

    async def check_features(self, review: Review) -> None:
        """NodeDeclaredFeatureValidator: require that the node supports the pod's update."""
        changed = _changed(review, "", "resize")
        if changed is None:
            return
        new, old = changed
        needed = declared_features.needed_to_change(new, old)
        if not needed:
            return
        missing = needed - declared_features.of_node(await self._node(review, new))
        if missing:
            text = f"pod update requires features {', '.join(sorted(missing))} which are not "
            text += f'available on node "{new["nodeName"]}"'
            raise status.forbidden(review.resource, review.name, text)

    async def check_size(self, review: Review) -> None:
        """PodResizeValidator: reject a resize beyond the node's allocatable resources."""
        changed = _changed(review, "resize")
        if changed is None:
            return
        node = await self._node(review, changed[0])
        lacking = _lacking(changed[0], (node.get("status") or {}).get("allocatable") or {})
        if lacking:
            text = f"node didn't have enough allocatable resources: {'; '.join(lacking)}"
            error = status.forbidden(review.resource, review.name, text)
            error.status["details"]["causes"] = [{"reason": "NodeCapacity"}]
            raise error

    async def _node(self, review: Review, spec: Object) -> Object:
        node = await self._find_node(spec["nodeName"])
        if node is None:
            text = f'node "{spec["nodeName"]}" not found'
            raise status.forbidden(review.resource, review.name, text)
        return node


def _changed(review: Review, *subresources: str) -> tuple[Object, Object] | None:
    """Return the new and old spec of a scheduled pod if this write changes it, or None."""
    if review.operation != "update" or review.subresource not in subresources:
        return None
    new, old = ((each or {}).get("spec") or {} for each in (review.new, review.old))
    return (new, old) if new.get("nodeName") and new != old else None


def _lacking(spec: Object, allocatable: Object) -> list[str]:
    asked, found = pods.amounts(spec, "requests"), []
    for name, unit in (("cpu", quantity.NANO // 1000), ("memory", quantity.NANO)):
        most = quantity.parse(allocatable.get(name) or "0")
        if asked.get(name, 0) > most:
            amount, limit = -(-asked[name] // unit), -(-most // unit)
            found.append(f"{name}, requested: {amount}, allocatable: {limit}")
    return found
