"""The extension points of the scheduling cycle, and their result types.

A plugin is a class with a `name`. It implements an extension point by inheriting from the
corresponding base class.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import Any, ClassVar, Protocol

import numpy as np
from numpy.typing import NDArray

from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.framework.decision import Candidate as Candidate
from cluster.scheduler.framework.decision import Diagnosis
from cluster.scheduler.framework.decision import Nomination as Nomination
from cluster.scheduler.framework.events import ClusterEvent, Events
from cluster.scheduler.framework.nominations import Nominations
from cluster.scheduler.model.pod_info import PodInfo

Scores = NDArray[np.int64]
MAX_SCORE = 100


class Scope(Enum):
    """The cluster state on which a plugin's result depends.

    The result for a pod is cached until that state changes.
    """

    NODE = "the node"
    PODS = "the node and the pods on it"
    CLUSTER = "anything"


class Plugin:
    """The base class of scheduler plugins.

    `scope` applies to filtering and scoring. `signature` must return different values for pods that
    can get different results.
    """

    name: ClassVar[str]
    scope: ClassVar[Scope] = Scope.CLUSTER
    events: ClassVar[Events | None] = None
    """The events for which `helps` is called, or None for all events."""

    def signature(self, pod: PodInfo) -> Hashable:
        """Return a cache key made of all pod fields that affect this plugin's results.

        This method is not used for plugins with scope CLUSTER.
        """
        return pod.uid

    def helps(self, pod: PodInfo, event: ClusterEvent, columns: Columns) -> bool:
        """Queueing hint: whether a pod that this plugin rejected may fit after the event.

        The columns already reflect the event.
        """
        return True


class PreEnqueuePlugin(Plugin, ABC):
    @abstractmethod
    def pre_enqueue(self, pod: PodInfo) -> str | None:
        """Return why the pod must not be queued yet, or None."""


class QueueSortPlugin(Plugin, ABC):
    @abstractmethod
    def key(self, pod: PodInfo, since_s: float) -> Any:
        """Return a pod's sort key, lowest first. `since_s` is when the pod was first queued."""


@dataclass(frozen=True)
class Refused:
    """A PreFilter result that rejects all nodes.

    Preemption is tried only if `resolvable` is set.
    """

    reason: str
    resolvable: bool = False


@dataclass(frozen=True)
class Only:
    """A PreFilter result that restricts a pod to these nodes. Other nodes are not evaluated."""

    nodes: frozenset[str]


class PreFilterPlugin(Plugin, ABC):
    @abstractmethod
    def pre_filter(self, columns: Columns, pod: PodInfo) -> Refused | Only | None: ...


@dataclass(frozen=True)
class Rejection:
    """Nodes that are excluded for one reason. `resolvable` means that preemption could help."""

    nodes: Mask
    reason: str
    resolvable: bool = True


class FilterPlugin(Plugin, ABC):
    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        """Return False to skip this filter for the pod, like a Skip status in kube-scheduler.

        Plugins with scope NODE or PODS must not read the columns here.
        """
        return True

    @abstractmethod
    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]: ...

    def helps(self, pod: PodInfo, event: ClusterEvent, columns: Columns) -> bool:
        """Return whether the event may make the pod schedulable (a queueing hint).

        For a plugin with scope NODE, this is true only if the added or updated node now passes the
        filter.
        """
        if self.scope is not Scope.NODE:
            return True
        return event.is_("nodes", "add", "update") and self.fits(event, columns, pod)

    def fits(self, event: ClusterEvent, columns: Columns, pod: PodInfo) -> bool:
        """Whether the node that `event` added or updated passes this plugin's filter for the
        pod.
        """
        row = columns.rows.get(event.obj["metadata"]["name"])
        if row is None:
            return False
        view = View(columns, np.array([row], np.intp))
        return not any(rejection.nodes[0] for rejection in self.filter(view, pod))


class CycleState(Protocol):
    """The part of a scheduling cycle that PostFilter plugins use."""

    columns: Columns
    nominations: Nominations
    choose: Callable[[int], int]
    """Picks an index among a number of equally good choices."""

    def dynamic_filters(self, pod: PodInfo) -> list[FilterPlugin]:
        """Return the filters to run again after adding or removing pods."""
        ...


class PostFilterPlugin(Plugin, ABC):
    @abstractmethod
    def post_filter(self, cycle: CycleState, pod: PodInfo, diagnosis: Diagnosis) -> Nomination:
        """Try to make an unschedulable pod schedulable, for example by preemption."""


class ScorePlugin(Plugin, ABC):
    """A plugin that scores nodes.

    If `normalizes` is set, the raw scores of the feasible nodes are scaled to the range 0 to 100.
    """

    normalizes: ClassVar[bool] = False

    def scores(self, pod: PodInfo, columns: Columns) -> bool:
        """Return False if every node scores 0 for this pod. See `FilterPlugin.filters`."""
        return True

    @abstractmethod
    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Score the nodes. Plugins with scope NODE or PODS must not read `feasible`."""

    def normalize(self, raw: Scores, feasible: Mask) -> Scores:
        return raw


@dataclass(frozen=True)
class Group:
    """A pod group. `least` is the minimum number of its pods that must be scheduled together."""

    key: str
    least: int


class GroupPlugin(Plugin, ABC):
    @abstractmethod
    def group(self, pod: PodInfo) -> Group | None:
        """Return the pod's group, or None. A group's pods are scheduled together."""


def normalized(raw: Scores, feasible: Mask, *, reverse: bool = False) -> Scores:
    """Scale scores so that the best feasible node gets 100, like DefaultNormalizeScore."""
    highest = int(raw.max(where=feasible, initial=0))
    if highest == 0:
        return np.full(len(raw), MAX_SCORE if reverse else 0, np.int64)
    scaled: Scores = raw * MAX_SCORE // highest
    return MAX_SCORE - scaled if reverse else scaled
