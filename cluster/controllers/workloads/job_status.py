"""Builds a Job's status in steps that count each pod exactly once. This module does no I/O."""

from __future__ import annotations

import copy
from collections.abc import Collection

from cluster.controllers import pods
from cluster.controllers.workloads import job_indexes
from cluster.controllers.workloads.job_policies import failure_verdict, has_failed
from cluster.controllers.workloads.job_view import End, View, is_suspended
from cluster.machinery import meta
from cluster.machinery.meta import Object

MAX_UNCOUNTED = 500
"""The limit of UIDs in the status, like upstream's MaxUncountedPods."""


def settle(status: Object, tracked: Collection[str]) -> bool:
    """Move pods from `uncountedTerminatedPods` into the Job's succeeded and failed counts.

    Pods whose UIDs are in `tracked` still have their finalizer and are skipped. Returns whether the
    status changed.
    """
    uncounted = status.setdefault("uncountedTerminatedPods", {})
    changed = False
    for field in ("succeeded", "failed"):
        uids = uncounted.get(field) or []
        left = [uid for uid in uids if uid in tracked]
        if len(left) < len(uids):
            status[field] = int(status.get(field) or 0) + len(uids) - len(left)
            changed = True
        uncounted.pop(field, None)
        if left:
            uncounted[field] = left
    return changed


def count(view: View, status: Object, end: End | None) -> tuple[list[Object], bool]:
    """Add finished pods to `uncountedTerminatedPods`, or record their completion indexes.

    Returns the pods whose finalizer can be removed, and whether these are all of the finished pods.
    """
    status.setdefault("uncountedTerminatedPods", {})
    release: list[Object] = []
    new_indexes: set[int] = set()
    complete = True
    for pod in sorted(view.tracked, key=lambda p: view.index(p) or 0):
        failed = has_failed(view.job, pod)
        if not _may_release(view, pod, failed, end):
            continue
        release.append(pod)
        _enter(view, status, pod, failed, end, new_indexes)
        uncounted = sum(map(len, status["uncountedTerminatedPods"].values()))
        if len(new_indexes) + uncounted >= MAX_UNCOUNTED:
            complete = False
            break
    if view.indexed:
        done = view.counted_indexes | new_indexes
        status["succeeded"] = len(done)
        status.pop("completedIndexes", None)
        if done:
            status["completedIndexes"] = job_indexes.text_of(done)
        if view.per_index:
            status["failedIndexes"] = job_indexes.text_of(view.failed_indexes)
    return release, complete


def _may_release(view: View, pod: Object, failed: bool, end: End | None) -> bool:
    over = view.job["metadata"].get("deletionTimestamp") or end is not None
    if over or pods.phase(pod) == "Succeeded":
        return True
    kept = view.kept_per_index.get(view.index(pod) or 0) if view.per_index else None
    return failed and (kept is None or kept["metadata"]["uid"] != pod["metadata"]["uid"])


def _enter(
    view: View, status: Object, pod: Object, failed: bool, end: End | None, new: set[int]
) -> None:
    uid, uncounted = pod["metadata"]["uid"], status["uncountedTerminatedPods"]
    if view.indexed and view.index(pod) is None:
        return
    if pods.phase(pod) == "Succeeded" and uid not in view.uncounted_failed:
        index = view.index(pod)
        if index is not None:
            new |= {index} - view.counted_indexes
        elif uid not in view.uncounted_succeeded:
            uncounted.setdefault("succeeded", []).append(uid)
        return
    lost = end is not None and end.final == "Failed"
    counts = (failed or lost) and uid not in view.uncounted_failed
    if counts and failure_verdict(view.job, pod).counts:
        uncounted.setdefault("failed", []).append(uid)


def begin(job: Object, now_s: float) -> Object:
    """Return a copy of the status, with the start time set if the Job is starting."""
    status = copy.deepcopy(job.get("status") or {})
    if not status.get("startTime") and not is_suspended(job):
        status["startTime"] = meta.format_time(now_s)
    return status


def note_suspension(job: Object, status: Object, now_s: float) -> str:
    """Update the Suspended condition. Return an event reason if it changed, or ""."""
    present = next((c for c in status.get("conditions") or () if c["type"] == "Suspended"), None)
    suspended = is_suspended(job)
    if present is None and not suspended:
        return ""
    if present is not None and (present["status"] == "True") == suspended:
        return ""
    word = "Suspended" if suspended else "Resumed"
    put(status, "Suspended", f"Job{word}", f"Job {word.lower()}", now_s, suspended)
    if suspended:
        status.pop("startTime", None)
    else:
        status["startTime"] = meta.format_time(now_s)
    return word


def put(
    status: Object, kind: str, reason: str, message: str, now_s: float, value: bool = True
) -> None:
    """Add or replace one condition."""
    now = meta.format_time(now_s)
    entry = {
        "type": kind,
        "status": str(value),
        "lastProbeTime": now,
        "lastTransitionTime": now,
        "reason": reason,
        "message": message,
    }
    others = [c for c in status.get("conditions") or () if c["type"] != kind]
    status["conditions"] = [*others, entry]


def may_finish(status: Object) -> bool:
    """Whether the terminal condition may be set: every pod has finished and is counted."""
    uncounted = status.get("uncountedTerminatedPods") or {}
    running = any(status.get(field) for field in ("active", "ready", "terminating"))
    return not running and not any(uncounted.values())
