"""Cluster events that may make an unschedulable pod schedulable."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property

from cluster.machinery.meta import Object
from cluster.scheduler.model.pod_info import PodInfo


@dataclass(frozen=True)
class ClusterEvent:
    """A change to a `resource` such as "nodes" or "pods". `kind` is add, update or delete.

    For pods, those kinds apply only to scheduled pods; an unscheduled pod has the kind "pending".
    `old` is None on add, and `new` is None on delete.
    """

    resource: str
    kind: str
    old: Object | None = None
    new: Object | None = None

    @property
    def obj(self) -> Object:
        """The latest known state of the object."""
        return self.new or self.old or {}

    @cached_property
    def pod(self) -> PodInfo:
        """The pod that a pod event is about."""
        return PodInfo.of(self.obj)

    @cached_property
    def pods(self) -> tuple[PodInfo, ...]:
        """The pod before and after an update, or its only state for other pod events."""
        return (PodInfo.of(self.old), self.pod) if self.old and self.new else (self.pod,)

    @property
    def keeps_pod_selection(self) -> bool:
        """Whether a pod update leaves the pod's labels and terminating state unchanged."""
        return self.kind == "update" and self.pods[0].kind == self.pod.kind

    def is_(self, resource: str, *kinds: str) -> bool:
        return self.resource == resource and self.kind in kinds


Events = frozenset[tuple[str, str]]
"""The (resource, kind) pairs that a plugin subscribes to."""


def events(**kinds: str) -> Events:
    """Build a set of event subscriptions, as in `events(nodes="add update", pods="delete")`.

    A double underscore in a keyword is replaced by a dot.
    """
    return frozenset(
        (resource.replace("__", "."), kind)
        for resource, names in kinds.items()
        for kind in names.split()
    )
