"""NodeResourcesFit: filters nodes by free resources and scores them by utilization."""

from __future__ import annotations

from collections.abc import Hashable, Iterable

from cluster.machinery import quantity
from cluster.machinery.extended_resources import is_extended
from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.devices.extended_resources import CLASSES, device_class
from cluster.scheduler.devices.inventory import Inventory
from cluster.scheduler.framework import FilterPlugin, Rejection, Scope, ScorePlugin, Scores
from cluster.scheduler.framework.events import ClusterEvent, events
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.node_resources_scores import LeastAllocated, allocation_score


class NodeResourcesFit(FilterPlugin, ScorePlugin):
    """Filters nodes by free resources and scores them by utilization.

    The plugin's arguments are scoringStrategy, ignoredResources and ignoredResourceGroups.
    """

    name = "NodeResourcesFit"
    events = events(
        nodes="add update", pods="delete update", deviceclasses__resource__k8s__io="add update"
    )
    scope = Scope.PODS

    def __init__(
        self,
        strategy: LeastAllocated | None = None,
        ignored: Iterable[str] = (),
        ignored_groups: Iterable[str] = (),
    ) -> None:
        self._strategy = strategy or LeastAllocated()
        self._inventory = Inventory()
        self._ignored, self._ignored_groups = frozenset(ignored), frozenset(ignored_groups)

    def signature(self, pod: PodInfo) -> Hashable:
        return pod.wanted, tuple(pod.scored_incoming.items())

    def _wanted(self, pod: PodInfo) -> Iterable[tuple[str, int]]:
        for name, number in pod.wanted:
            group = name.partition("/")[0] if "/" in name else ""
            is_listed = name in self._ignored or group in self._ignored_groups
            if number > 0 and not (is_listed and is_extended(name)):
                yield name, number

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        yield Rejection(view.requested("pods") + 1 > view.allocatable("pods"), "Too many pods")
        for name, number in self._wanted(pod):
            capacity = view.allocatable(name)
            lacking = number > capacity - view.requested(name)
            if lacking.any() and "/" in name and device_class(name, view.columns.catalog):
                lacking &= capacity > 0  # Other nodes may provide it through DRA.
            if lacking.any():
                impossible = lacking & (number > capacity)
                reason = f"Insufficient {name}"
                yield Rejection(lacking & ~impossible, reason)
                yield Rejection(impossible, reason, resolvable=False)

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        return allocation_score(view, pod, self._strategy, self._inventory)

    def helps(self, pod: PodInfo, event: ClusterEvent, columns: Columns) -> bool:
        """Queueing hint: retry when resources are freed, or a node or DeviceClass changes."""
        if event.is_("pods", "delete"):
            return True
        if event.is_("pods", "update"):
            return event.pods[0].requests != event.pod.requests
        if event.resource == CLASSES:
            return any("/" in name for name, _ in self._wanted(pod))
        if not event.is_("nodes", "add", "update"):
            return False
        before, after = _allocatable(event.old), _allocatable(event.new)
        wanted = [("pods", 1), *self._wanted(pod)]
        for name, number in wanted:
            uses_devices = not after.get(name) and device_class(name, columns.catalog)
            if after.get(name, 0) < _nano(name, number) and not uses_devices:
                return False
        return any(after.get(name) != before.get(name) for name, _ in wanted)


def _allocatable(node: dict[str, object] | None) -> dict[str, int]:
    status = (node or {}).get("status")
    given = (status if isinstance(status, dict) else {}).get("allocatable") or {}
    return {name: quantity.parse(text) for name, text in given.items()}


def _nano(name: str, number: int) -> int:
    return number * (10**6 if name == "cpu" else 10**9)
