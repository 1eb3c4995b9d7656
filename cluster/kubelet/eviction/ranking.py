"""Ranks pods for eviction and builds the message, like upstream's eviction/helpers.go.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from cluster.kubelet.eviction.local_storage import binary
from cluster.kubelet.eviction.thresholds import RESOURCES, SignalValue, Threshold
from cluster.kubelet.pods import admission
from cluster.machinery.meta import Object

CRITICAL_PRIORITY = 2_000_000_000
_STATIC = "kubernetes.io/config.source"


@dataclass(frozen=True)
class Candidate:
    """A running pod that could be evicted, and its resource usage keyed by the names in
    RESOURCES.
    """

    pod: Object
    usage: Mapping[str, int]
    containers: Mapping[str, Mapping[str, int]]
    """The usage of each container, for the message."""

    @property
    def priority(self) -> int:
        return int(self.pod["spec"].get("priority") or 0)


def is_critical(pod: Object) -> bool:
    """Whether a pod is static or has critical priority. Such pods are never evicted."""
    source = (pod["metadata"].get("annotations") or {}).get(_STATIC, "api")
    return source != "api" or int(pod["spec"].get("priority") or 0) >= CRITICAL_PRIORITY


def ranked(candidates: Sequence[Candidate], resource: str) -> list[Candidate]:
    """Sort pods into eviction order.

    Pods that use more than they request come first. Ties are broken by lowest priority and then by
    the largest usage above the request.
    """
    if resource == "pids":
        return sorted(candidates, key=lambda c: (c.priority, -c.usage.get(resource, 0)))

    def key(candidate: Candidate) -> tuple[bool, int, int]:
        asked = admission.requests(candidate.pod).get(resource, 0)
        beyond = candidate.usage.get(resource, 0) - asked
        return beyond <= 0, candidate.priority, -beyond

    return sorted(candidates, key=key)


def message(candidate: Candidate, threshold: Threshold, found: SignalValue) -> str:
    resource = RESOURCES[threshold.signal]
    limit = _quantity(threshold.limit(found.capacity), resource)
    text = (
        f"The node was low on resource: {resource}. Threshold quantity: {limit}, "
        f"available: {_quantity(found.available, resource)}. "
    )
    for container in candidate.pod["spec"].get("containers") or ():
        used = candidate.containers.get(container["name"], {}).get(resource, 0)
        requests = (container.get("resources") or {}).get("requests") or {}
        asked = admission.amounts({resource: requests[resource]}) if resource in requests else {}
        if used > asked.get(resource, 0):
            text += (
                f"Container {container['name']} was using {_quantity(used, resource)}, "
                f"request is {requests.get(resource, '0')}, has larger consumption of {resource}. "
            )
    return text


def _quantity(amount: int, resource: str) -> str:
    return str(amount) if resource in ("inodes", "pids") else binary(amount)
