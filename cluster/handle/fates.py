"""Decides whether the cluster has stopped or lost a pod, and why. This module does no I/O."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.handle import diagnostics
from cluster.machinery import lifetimes, meta
from cluster.machinery.meta import Object

DELETED = "Deleted"
_EVICTED = "Evicted"
NODE_LOST = "NodeLost"
_FINAL_DISRUPTIONS = ("DeletionByPodGC", "TerminationByKubelet")
"""The pod GC and the kubelet fail a pod before it is deleted, or instead of deleting it."""
_DISRUPTIONS = {
    "DeletionByPodGC": NODE_LOST,
    "PreemptionByScheduler": "Preempted",
    lifetimes.EXPIRED: lifetimes.EXPIRED,
    lifetimes.OWNER_EXITED: lifetimes.OWNER_EXITED,
}
"""Maps the reasons of the DisruptionTarget condition. All other reasons are evictions."""
_FAILURES = {
    "DeadlineExceeded": lifetimes.EXPIRED,
    "Evicted": _EVICTED,
    "NodeShutdown": _EVICTED,
    "Preempting": "Preempted",
    "RayGPULost": lifetimes.OWNER_EXITED,
    "Terminated": _EVICTED,
    "UnexpectedAdmissionError": "Rejected",
}
"""Maps the reasons of a failed pod. The others mean that the pod's own spec cannot run."""


@dataclass(frozen=True)
class Fate:
    reason: str
    detail: str


def of_pod(pod: Object, is_gone: bool = False) -> Fate | None:
    """Return the fate that a pod's last known state shows."""
    status = pod.get("status") or {}
    failure = status.get("reason", "")
    if failure in _FAILURES:
        return Fate(_FAILURES[failure], status.get("message", failure))
    if failure.startswith("OutOf"):
        return Fate("Rejected", f"{failure}: {status.get('message', '')}")
    is_deleted = is_gone or bool(pod["metadata"].get("deletionTimestamp"))
    disruption = _disruption(pod)
    # Other components set the condition before a deletion that can still fail.
    if disruption and (is_deleted or disruption.get("reason") in _FINAL_DISRUPTIONS):
        reason = _DISRUPTIONS.get(disruption.get("reason", ""), _EVICTED)
        return Fate(reason, disruption.get("message", "the pod was evicted"))
    if is_deleted:
        return Fate(DELETED, "the pod was deleted")
    for container in diagnostics.container_statuses(pod):
        stopped = (container.get("state") or {}).get("terminated") or {}
        if stopped.get("reason") == "NodeShutdown":
            return Fate(_EVICTED, "its node was stopped")
        # A container that never started has the same reason, but no ID.
        if stopped.get("reason") == "ContainerStatusUnknown" and stopped.get("containerID"):
            detail = f"container {container['name']} vanished, as when its host restarts"
            return Fate("ContainerLost", detail)
    return None


def with_node(fate: Fate | None, pod: Object, node: Object | None) -> Fate | None:
    """Refine a pod's fate with the state of its node, which is None if the node does not exist."""
    name = pod["spec"]["nodeName"]
    disruption = _disruption(pod).get("reason")
    if fate and disruption == "EvictionByEvictionAPI":
        is_drained = node is None or node["spec"].get("unschedulable")
        return Fate("Drained", f"node {name} was drained") if is_drained else fate
    if fate and fate.reason != DELETED and disruption != "DeletionByTaintManager":
        return fate
    if node is None:
        return Fate(NODE_LOST, f"node {name} is not in the cluster")
    if meta.condition_is(node, "Ready", "Unknown"):
        return Fate(NODE_LOST, f"node {name} has stopped responding")
    return fate


def _disruption(pod: Object) -> Object:
    condition = meta.condition(pod, "DisruptionTarget") or {}
    return condition if condition.get("status") == "True" else {}
