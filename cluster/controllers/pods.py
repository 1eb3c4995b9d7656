"""Pod predicates and sort orders that several controllers share. This module does no I/O."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.machinery import meta
from cluster.machinery.meta import Object

DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"


def phase(pod: Object) -> str:
    return str((pod.get("status") or {}).get("phase") or "Pending")


def is_terminated(pod: Object) -> bool:
    return phase(pod) in ("Succeeded", "Failed")


def is_active(pod: Object) -> bool:
    """Whether a pod is neither finished nor being deleted."""
    return not is_terminated(pod) and not is_deleting(pod)


def is_terminating(pod: Object) -> bool:
    """Whether a pod is being deleted and has not finished yet."""
    return is_deleting(pod) and not is_terminated(pod)


def is_deleting(obj: Object) -> bool:
    return bool(obj["metadata"].get("deletionTimestamp"))


def is_ready(pod: Object) -> bool:
    return meta.condition_is(pod, "Ready")


def ready_since_s(pod: Object) -> float:
    """Return the Unix time at which a pod became ready, or 0 if that is unknown."""
    condition = meta.condition(pod, "Ready") or {}
    since = condition.get("lastTransitionTime")
    return meta.parse_time(since) if since and condition.get("status") == "True" else 0.0


def is_available(pod: Object, min_ready_s: float, now_s: float) -> bool:
    """Whether a pod has been ready for at least `min_ready_s`."""
    if not is_ready(pod):
        return False
    since_s = ready_since_s(pod)
    return min_ready_s == 0 or (since_s > 0 and since_s + min_ready_s <= now_s)


def min_ready_s(owner: Object) -> float:
    """Return the owner's minReadySeconds."""
    return float(owner["spec"].get("minReadySeconds") or 0)


def available_in_s(pod: Object, min_ready_s: float, now_s: float) -> float | None:
    """Return the time until a ready pod becomes available.

    Returns None if the pod is already available, is not ready, or has no transition time.
    """
    if not ready_since_s(pod) or is_available(pod, min_ready_s, now_s):
        return None
    return max(0.0, ready_since_s(pod) + min_ready_s - now_s)


def node_name(pod: Object) -> str:
    return str((pod.get("spec") or {}).get("nodeName") or "")


def sidecars(pod: Object) -> list[Object]:
    containers = (pod.get("spec") or {}).get("initContainers") or ()
    return [each for each in containers if each.get("restartPolicy") == "Always"]


def container_statuses(pod: Object) -> tuple[list[Object], list[Object]]:
    """Return the statuses of a pod's regular containers and of its sidecars."""
    status, names = pod.get("status") or {}, {each["name"] for each in sidecars(pod)}
    of_sidecars = [s for s in status.get("initContainerStatuses") or () if s["name"] in names]
    return status.get("containerStatuses") or [], of_sidecars


def progress(pod: Object) -> tuple[Any, ...]:
    """Return a sort key that puts the pods that have done the least work first."""
    created_s = meta.parse_time(pod["metadata"]["creationTimestamp"])
    return _stage(pod), -(ready_since_s(pod) or math.inf), _stability(pod), -created_s


def _stage(pod: Object) -> tuple[bool, int, bool]:
    return bool(node_name(pod)), {"Pending": 0, "Unknown": 1}.get(phase(pod), 2), is_ready(pod)


def _stability(pod: Object) -> list[int]:
    return [
        -max((int(status.get("restartCount") or 0) for status in statuses), default=0)
        for statuses in container_statuses(pod)
    ]


def to_delete(
    candidates: Sequence[Object], related: Sequence[Object], count: int, now_s: float,
    min_ready_s: float = 0.0,
) -> list[Object]:  # fmt: skip
    """Choose `count` pods to delete on scale-down, like upstream's getPodsToDelete.

    `related` holds the active pods of all ReplicaSets with the same owner. Pods on nodes with many
    related pods are deleted first. Unlike in upstream, unavailable pods are deleted before
    available ones of the same deletion cost. Deployments rely on this when they scale down old
    ReplicaSets.
    """
    crowd: dict[str, int] = {}
    for pod in related:
        crowd[node_name(pod)] = crowd.get(node_name(pod), 0) + 1
    return sorted(candidates, key=lambda pod: _cost(pod, crowd, now_s, min_ready_s))[:count]


def _cost(
    pod: Object, crowd: Mapping[str, int], now_s: float, min_ready_s: float
) -> tuple[Any, ...]:
    """Return the sort key that orders pods for deletion.

    In order of precedence, pods sort first if they are unscheduled, pending or unready, have a
    lower deletion cost, are unavailable, run on a more crowded node, are younger, or have restarted
    more often.
    """
    ready_s = ready_since_s(pod)
    created_s = meta.parse_time(pod["metadata"]["creationTimestamp"])
    return (
        _stage(pod),
        deletion_cost(pod),  # EMQX's operator uses the cost to name the pod that it has drained.
        is_available(pod, min_ready_s, now_s),
        -crowd.get(node_name(pod), 0),
        _age_rank(ready_s, now_s) if is_ready(pod) else 0,
        _stability(pod),
        _age_rank(created_s, now_s),
        pod["metadata"].get("uid", ""),
    )


def deletion_cost(pod: Object) -> int:
    """Return the pod-deletion-cost annotation, or 0 if it is missing or malformed."""
    text = str((pod["metadata"].get("annotations") or {}).get(DELETION_COST, "0"))
    return int(text) if text.lstrip("+-").isdigit() else 0


def _age_rank(since_s: float, now_s: float) -> float:
    """Rank an age logarithmically, so that similar ages tie and other criteria decide.

    Upstream's ranks change at powers of two in nanoseconds.
    """
    age_s = now_s - since_s
    return math.floor(math.log2(age_s * 1e9)) if since_s and age_s >= 1 else -1.0
