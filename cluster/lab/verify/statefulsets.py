"""Checks that StatefulSets create pods in order, update one at a time, and never duplicate a
pod.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from cluster.lab.verify import losses
from cluster.lab.verify.history import (
    WINDOW_S,
    Change,
    History,
    is_going,
    is_ready,
    replicas,
)
from cluster.machinery import meta
from cluster.machinery.meta import Object


def ordinal(pod: Object) -> int:
    return int(pod["metadata"]["name"].rpartition("-")[2])


def first_ordinal(spec: Object) -> int:
    return int((spec.get("ordinals") or {}).get("start") or 0)


def is_parallel(spec: Object) -> bool:
    return spec.get("podManagementPolicy") == "Parallel"


class StatefulSets:
    def __init__(self) -> None:
        self._ready_s: dict[str, float] = {}
        """By namespace/name: when the pod was last ready."""
        self._going_s: dict[str, float] = {}

    def check(self, change: Change, history: History) -> Iterator[str]:
        if change.kind != "Pod":
            return
        name = meta.key(change.obj)
        if change.old is not None and is_ready(change.old):
            self._ready_s[name] = change.now_s
        reference = meta.controller_of(change.obj)
        if reference is None or reference["kind"] != "StatefulSet":
            return
        owner = history.alive(reference["uid"])
        if owner is None or is_going(owner) or is_parallel(owner["spec"]):
            return
        if change.old is None:
            yield from self._created(change, owner, history)
        elif losses.taken_by_controller(change, history):
            yield from self._taken(change, owner, history)

    def _created(self, change: Change, owner: Object, history: History) -> Iterator[str]:
        """Check that all pods with a lower ordinal are ready or were ready very recently."""
        pods = {ordinal(p): p for p in history.of(owner["metadata"]["uid"], "Pod")}
        specs = history.recent_specs(owner, change.now_s)
        start = max(map(first_ordinal, specs))
        for number in range(start, ordinal(change.obj)):
            if number in pods and is_ready(pods[number]):
                continue
            name = f"{meta.namespace(owner)}/{owner['metadata']['name']}-{number}"
            if change.now_s - self._ready_s.get(name, -1e9) > WINDOW_S:
                yield f"{change.key} was created before {name} was ready"

    def _taken(self, change: Change, owner: Object, history: History) -> Iterator[str]:
        """Check that when the controller deletes a pod, it has not taken down another pod of the
        set.

        Pods that were lost for other reasons are not counted.
        """
        uid = owner["metadata"]["uid"]
        mine = history.of(uid, "Pod")
        least = min(map(replicas, history.recent_specs(owner, change.now_s))) - 1
        ready, lost = sum(map(is_ready, mine)), history.losses(uid, change.now_s)
        if ready + lost < min(least, len(mine) - 1):
            yield (
                f"{change.key} was deleted while another pod of its StatefulSet was down: "
                f"{ready} ready pods (+{lost} lost for other reasons), {least} required"
            )


class Partitions:
    """Checks that a pod below the partition gets only a revision that was fully rolled out.

    The check needs a StatefulSet's history from its creation.
    """

    def __init__(self) -> None:
        self._reached: dict[tuple[str, str], set[int]] = defaultdict(set)
        """By the set's UID and a revision: the ordinals that have had this revision."""
        self._released: dict[str, set[str]] = defaultdict(set)
        """By the set's UID: its first revision, and those that have reached all of its pods."""

    def check(self, change: Change, history: History) -> Iterator[str]:
        reference = meta.controller_of(change.obj) or {}
        if change.kind == "StatefulSet":
            self._record_release(change, history)
        elif change.kind == "Pod" and reference.get("kind") == "StatefulSet":
            uid, number = reference["uid"], ordinal(change.obj)
            revision = change.obj["metadata"]["labels"]["controller-revision-hash"]
            self._reached[uid, revision].add(number)
            specs = history.recent_specs(history.by_uid[uid], change.now_s)
            is_protected = change.old is None and number < min(map(_first_updated, specs))
            if is_protected and self._released[uid] and revision not in self._released[uid]:
                yield f"{change.key} is below the partition, but got the new revision {revision}"

    def _record_release(self, change: Change, history: History) -> None:
        uid = change.obj["metadata"]["uid"]
        revision = (change.obj.get("status") or {}).get("currentRevision")
        size = min(map(replicas, history.recent_specs(change.obj, change.now_s)))
        if revision and (not self._released[uid] or len(self._reached[uid, revision]) >= size):
            self._released[uid].add(revision)


def _first_updated(spec: Object) -> int:
    rolling = spec["updateStrategy"].get("rollingUpdate") or {}
    return first_ordinal(spec) + int(rolling.get("partition") or 0)


def same_identity(
    node: str, started: Any, containers: dict[str, dict[str, Any]], forced: set[str]
) -> str | None:
    """Check that when a container starts, no pod with the same name is running on another node."""
    for other, running in containers.items():
        for container in running.values():
            same = (container.namespace, container.name) == (started.namespace, started.name)
            other_pod = container.uid != started.uid and container.uid not in forced
            if same and container.running and other_pod:
                return f"{started.namespace}/{started.name} is running on both {node} and {other}"
    return None
