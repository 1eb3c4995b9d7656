"""Decides whether an object is ready."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from cluster.machinery import meta
from cluster.machinery.meta import Object

Test = Callable[[Object], bool]


def _status(obj: Object) -> Object:
    return obj.get("status") or {}


def _all_ready(obj: Object, desired: int, *counters: str) -> bool:
    status = _status(obj)
    is_current = status.get("observedGeneration", 0) >= obj["metadata"].get("generation", 0)
    return is_current and all(status.get(key, 0) == desired for key in counters)


def _replicas(obj: Object) -> bool:
    return _all_ready(obj, obj["spec"].get("replicas", 1), "readyReplicas")


def _deployment(obj: Object) -> bool:
    """Return whether all of a Deployment's replicas are updated and ready.

    The ready count alone is not enough, because during a rollout the ready pods may all be old.
    """
    counters = "replicas", "readyReplicas", "updatedReplicas"
    return _all_ready(obj, obj["spec"].get("replicas", 1), *counters)


def pod(obj: Object) -> bool:
    return meta.condition_is(obj, "Ready") or _status(obj).get("phase") == "Succeeded"


def failure(group_kind: str, obj: Object) -> str:
    """Return why an object can never become ready, or ""."""
    causes = []
    if group_kind == "Job.batch" and meta.condition_is(obj, "Failed"):
        causes = [each for each in _status(obj)["conditions"] if each["type"] == "Failed"]
    if group_kind == "Pod" and _status(obj).get("phase") == "Failed":
        owners = {owner["kind"] for owner in obj["metadata"].get("ownerReferences") or ()}
        # Other owners, such as StatefulSets, may create a new pod with the same name.
        causes = [_status(obj)] if owners <= {"Job", "ReplicaSet", "DaemonSet"} else []
    return "".join(each.get("message") or each.get("reason") or "see its logs" for each in causes)


TESTS: Mapping[str, Test] = {
    "Pod": pod,
    "ReplicationController": _replicas,
    "PersistentVolumeClaim": lambda obj: _status(obj).get("phase") == "Bound",
    "Deployment.apps": _deployment,
    "ReplicaSet.apps": _replicas,
    "StatefulSet.apps": _replicas,
    "DaemonSet.apps": lambda obj: _all_ready(
        obj, _status(obj).get("desiredNumberScheduled", 0), "numberReady"
    ),
    "Job.batch": lambda obj: meta.condition_is(obj, "Complete"),
}
"""By kind and group. An object of any other kind is ready once it exists."""
