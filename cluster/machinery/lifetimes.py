"""The annotations with which an object controls its own deletion."""

from __future__ import annotations

import re
from dataclasses import dataclass

from cluster.machinery import meta
from cluster.machinery.meta import Object

DELETE_AT, RAY_OWNER = "raykube.dev/delete-at", "raykube.dev/ray-owner"
EXPIRED, OWNER_EXITED = "LifetimeExpired", "OwnerExited"
"""The reasons of the DisruptionTarget condition of a pod that these annotations delete."""
RAY_TASK = "raykube.dev/ray-task"
"""Narrows RAY_OWNER from a job to one task. Release 0.4 would reject a task in RAY_OWNER."""
ANNOTATIONS = (DELETE_AT, RAY_OWNER, RAY_TASK)
KILL_AT_ONCE = "raykube.dev/kill-at-once"
"""If a pod has the value "true", a grace period of 0 means SIGKILL without a hook or SIGTERM."""
_RAY_OWNER = re.compile(r"[\w.-]+/(job/[0-9a-f]{8}|actor/[0-9a-f]{32}/[0-9]{1,18})")
_RAY_TASK = re.compile(r"[\w.-]+/task/(?!f{56})[0-9a-f]{56}/[0-9]{1,18}")
"""The formats of `actors.hosts.ray_owners`. An ID of only "f" is Ray's null value."""


@dataclass(frozen=True, slots=True)
class Lifetime:
    delete_at_s: float | None
    ray_owner: str


def is_task_or_actor(identity: str) -> bool:
    pattern = _RAY_OWNER if "/actor/" in identity else _RAY_TASK
    return pattern.fullmatch(identity) is not None


def of(kind: str, obj: Object) -> Lifetime | None:
    """Return an object's lifetime, or None if it is unlimited. Raises ValueError."""
    annotations = obj["metadata"].get("annotations") or {}
    time, owner = annotations.get(DELETE_AT), annotations.get(RAY_OWNER, "")
    # Controllers copy annotations to their dependents, where the copies become stale. A kubelet
    # may annotate its Node, but must not shed its taints by having the Node deleted.
    if not (time or owner) or meta.controller_of(obj) or kind == "Node":
        return None
    if owner and not _RAY_OWNER.fullmatch(owner):
        raise ValueError(f"{RAY_OWNER} names no Ray actor or job: remove the annotation")
    task = annotations.get(RAY_TASK, "") if owner else ""
    if task and not _RAY_TASK.fullmatch(task):
        raise ValueError(f"{RAY_TASK} names no Ray task: remove the annotation")
    try:
        return Lifetime(meta.parse_time(time) if time else None, task or owner)
    except ValueError:
        raise ValueError(f"{DELETE_AT} must be a time such as 2030-01-31T12:00:00Z") from None
