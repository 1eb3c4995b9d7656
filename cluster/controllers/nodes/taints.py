"""Derives taints from node conditions, and computes how long a pod tolerates them.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.node_matching import tolerates

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
_BY_CONDITION = {
    ("Ready", "False"): NOT_READY,
    ("Ready", "Unknown"): UNREACHABLE,
    ("MemoryPressure", "True"): "node.kubernetes.io/memory-pressure",
    ("DiskPressure", "True"): "node.kubernetes.io/disk-pressure",
    ("PIDPressure", "True"): "node.kubernetes.io/pid-pressure",
    ("NetworkUnavailable", "True"): "node.kubernetes.io/network-unavailable",
}
_MANAGED = {*_BY_CONDITION.values(), UNSCHEDULABLE}
_EVICTING = {NOT_READY, UNREACHABLE}


def wanted(node: Object, now_s: float, evicting: bool) -> list[Object]:
    """Return a node's taints, updated to match its conditions.

    Existing taints keep their timestamps.

    An unready node gets NoExecute taints only if `evicting` is true.
    """
    spec = node.get("spec") or {}
    current = spec.get("taints") or []
    due = {(key, effect) for key, effect in _due(node) if evicting or effect != "NoExecute"}
    kept = [t for t in current if not _is_ours(t) or (t["key"], t["effect"]) in due]
    present = {(t["key"], t["effect"]) for t in kept}
    added = [{"key": key, "effect": effect} for key, effect in sorted(due - present)]
    # A node that alternates between not ready and unreachable must not postpone its evictions.
    evicting_since = next((t.get("timeAdded") for t in current if _evicts(t)), None)
    for taint in added:
        inherited = evicting_since if _evicts(taint) else None
        taint["timeAdded"] = inherited or meta.format_time(now_s)
    return [*kept, *added]


def _due(node: Object) -> Iterable[tuple[str, str]]:
    for condition in (node.get("status") or {}).get("conditions") or ():
        key = _BY_CONDITION.get((condition["type"], condition["status"]))
        if key is not None:
            yield key, "NoSchedule"
            if key in _EVICTING:
                yield key, "NoExecute"
    if (node.get("spec") or {}).get("unschedulable"):
        yield UNSCHEDULABLE, "NoSchedule"


def is_evicting(node: Object) -> bool:
    present = (node.get("spec") or {}).get("taints") or ()
    return any(map(_evicts, present))


def _evicts(taint: Object) -> bool:
    return bool(taint["key"] in _EVICTING and taint["effect"] == "NoExecute")


def _is_ours(taint: Object) -> bool:
    effects = ("NoSchedule", "NoExecute") if taint["key"] in _EVICTING else ("NoSchedule",)
    return taint["key"] in _MANAGED and taint["effect"] in effects


def evict_at_s(
    pod: Object, taints: Sequence[Object], seen_s: float, limit_s: float | None
) -> float | None:
    """Return the time at which a pod must be evicted from a node with these taints, or None.

    `seen_s` is the start time for taints without `timeAdded`, such as those added by kubectl.
    `limit_s` limits how long not-ready and unreachable nodes are tolerated.
    """
    # A pod that arrives on a tainted node gets its whole toleration time.
    scheduled = (meta.condition(pod, "PodScheduled") or {}).get("lastTransitionTime")
    arrived = scheduled or (pod.get("metadata") or {}).get("creationTimestamp")
    arrived_s = meta.parse_time(arrived) if arrived else 0.0
    times = []
    for taint in taints:
        if taint["effect"] == "NoExecute":
            since_s = meta.parse_time(taint["timeAdded"]) if taint.get("timeAdded") else seen_s
            stay_s = _stay_s(pod, taint, limit_s)
            times += [max(since_s, arrived_s) + stay_s] if stay_s is not None else []
    return min(times, default=None)


def _stay_s(pod: Object, taint: Object, limit_s: float | None) -> float | None:
    """Return how long a pod tolerates a taint. Only the first matching toleration counts."""
    tolerations = (pod.get("spec") or {}).get("tolerations") or ()
    toleration = next((t for t in tolerations if tolerates(t, taint)), None)
    if toleration is None:
        return 0.0
    if toleration.get("tolerationSeconds") is None:
        return None
    stay_s = max(0.0, float(toleration["tolerationSeconds"]))
    return min(stay_s, limit_s) if limit_s is not None and _evicts(taint) else stay_s
