"""Derives a container's CPU shares, quota and OOM score from its requests and limits.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from cluster.engine.interface.containers import Resources
from cluster.machinery import qos, quantity
from cluster.machinery.meta import Object

GUARANTEED_OOM_ADJ, BEST_EFFORT_OOM_ADJ = -997, 1000
_CRITICAL_PRIORITY = 2_000_000_000


@dataclass(frozen=True)
class Swap:
    """The memory and swap capacity of a node whose swap behaviour is LimitedSwap."""

    memory_bytes: int
    swap_bytes: int

    def share(self, pod: Object, container: Object) -> int:
        """Return a Burstable container's swap limit, in proportion to its memory request."""
        given = container.get("resources") or {}
        limit = quantity.value((given.get("limits") or {}).get("memory", "0"))
        asked = quantity.value((given.get("requests") or {}).get("memory", "0")) or limit
        is_critical = (pod["spec"].get("priority") or 0) >= _CRITICAL_PRIORITY
        if is_critical or qos.class_of(pod["spec"]) != "Burstable" or asked == limit:
            return 0
        return self.swap_bytes * min(asked, self.memory_bytes) // self.memory_bytes


def of_container(
    pod: Object, container: Object, allocatable: Mapping[str, str], swap: Swap | None = None
) -> Resources:
    """Compute the CPU and memory settings for a container.

    Pod-level limits apply if the container has no limits of its own. `allocatable` is the node's
    allocatable resources, of which only memory is used.
    """
    given = container.get("resources") or {}
    whole = (pod["spec"].get("resources") or {}).get("limits") or {}
    limits, requests = given.get("limits") or {}, given.get("requests") or {}
    requests = {"cpu": limits["cpu"]} | requests if "cpu" in limits else requests
    limits = whole | limits
    return Resources(
        cpu_request_milli=quantity.milli(requests["cpu"]) if "cpu" in requests else 0,
        cpu_limit_milli=quantity.milli(limits["cpu"]) if "cpu" in limits else 0,
        memory_limit_bytes=quantity.value(limits["memory"]) if "memory" in limits else 0,
        oom_score_adj=_oom_score_adj(pod, container, allocatable),
        swap_bytes=swap.share(pod, container) if swap is not None else 0,
    )


def _oom_score_adj(pod: Object, container: Object, allocatable: Mapping[str, str]) -> int:
    """Compute oom_score_adj from the QoS class and memory request, as the upstream kubelet does."""
    kind = (pod.get("status") or {}).get("qosClass") or qos.class_of(pod["spec"])
    if kind == "Guaranteed" or (pod["spec"].get("priority") or 0) >= _CRITICAL_PRIORITY:
        return GUARANTEED_OOM_ADJ
    if kind == "BestEffort":
        return BEST_EFFORT_OOM_ADJ
    given = container.get("resources") or {}
    asked = (given.get("requests") or {}).get("memory", (given.get("limits") or {}).get("memory"))
    capacity = quantity.value(allocatable.get("memory", "0"))
    if not asked or not capacity:
        return BEST_EFFORT_OOM_ADJ - 1
    share = 1000 * quantity.value(asked) // capacity
    return max(1000 + GUARANTEED_OOM_ADJ, min(BEST_EFFORT_OOM_ADJ - 1, 1000 - share))
