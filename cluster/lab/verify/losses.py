"""Distinguishes ready pods that a controller deleted from pods lost for other reasons."""

from __future__ import annotations

from cluster.lab.verify.history import Change, History, is_going, is_ready, replicas
from cluster.machinery import meta

_DESIRED = "deployment.kubernetes.io/desired-replicas"


def taken_by_controller(change: Change, history: History) -> bool:
    """Whether this change shows a workload controller starting to delete a ready pod."""
    if change.kind != "Pod" or change.old is None or not change.begins_to_go:
        return False
    space = history.objects.get(f"namespaces/{meta.namespace(change.old)}")
    if space is None or is_going(space):
        return False
    disrupted = meta.condition_is(change.obj, "DisruptionTarget")
    blamed = change.old["metadata"]["uid"] in history.blamed
    return is_ready(change.old) and not disrupted and not blamed


def note(change: Change, history: History) -> None:
    """Record a lost pod if a ready pod becomes unready for a reason other than its controller."""
    if change.kind != "Pod" or change.old is None or not is_ready(change.old):
        return
    if change.new is not None and is_ready(change.new):
        return
    if taken_by_controller(change, history):
        return
    reference = meta.controller_of(change.old)
    uids = [reference["uid"]] if reference else []
    owner = history.by_uid.get(uids[0]) if uids else None
    above = meta.controller_of(owner) if owner else None
    for uid in [*uids, *([above["uid"]] if above else [])]:
        history.note_loss(uid, change.now_s)


def note_proportional_scaling(change: Change, history: History) -> None:
    """Record the pods that a ReplicaSet loses when its Deployment shrinks during a rollout.

    As in Kubernetes, all active ReplicaSets then shrink in proportion, regardless of
    maxUnavailable and of which pods are ready.
    """
    old, new = change.old, change.new
    if change.kind != "ReplicaSet" or old is None or new is None:
        return
    before, after = (
        (each["metadata"].get("annotations") or {}).get(_DESIRED) for each in (old, new)
    )
    if before == after or (owner := meta.controller_of(new)) is None:
        return
    others = (each for each in history.of(owner["uid"], "ReplicaSet") if each is not new)
    if any(replicas(each["spec"]) for each in others):
        for _ in range(replicas(old["spec"]) - replicas(new["spec"])):
            history.note_loss(owner["uid"], change.now_s)
