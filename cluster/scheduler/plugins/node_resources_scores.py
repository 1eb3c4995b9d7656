"""The scoring strategies of NodeResourcesFit. This module performs no I/O."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from cluster.machinery.cel import CelError
from cluster.scheduler.columns import Mask, Numbers, View
from cluster.scheduler.devices.extended_resources import device_class
from cluster.scheduler.devices.inventory import Inventory
from cluster.scheduler.devices.pools import by_node
from cluster.scheduler.framework import MAX_SCORE, Scores
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.device_claims import taken

CPU_AND_MEMORY = {"cpu": 1, "memory": 1}
NATIVE = frozenset(["cpu", "memory", "ephemeral-storage"])


def is_scalar(name: str) -> bool:
    """Whether a resource is an extended resource or huge pages.

    Such resources are scored only for pods that request them.
    """
    return name not in NATIVE


@dataclass(frozen=True)
class LeastAllocated:
    """Prefers nodes with lower utilization."""

    weights: Mapping[str, int] = field(default_factory=lambda: CPU_AND_MEMORY)

    def of(self, used: Numbers, capacity: Numbers) -> tuple[Scores, Mask]:
        """Return each node's score for one resource, and whether the node has that resource."""
        share = (capacity - used) * MAX_SCORE // np.maximum(capacity, 1)
        return np.where(used <= capacity, share, 0), capacity > 0

    def mean(self, total: Scores, weight: Scores) -> Scores:
        return total // np.maximum(weight, 1)


@dataclass(frozen=True)
class MostAllocated(LeastAllocated):
    """Prefers nodes with higher utilization, which packs pods onto fewer nodes."""

    def of(self, used: Numbers, capacity: Numbers) -> tuple[Scores, Mask]:
        share = np.minimum(used, capacity) * MAX_SCORE // np.maximum(capacity, 1)
        return share, capacity > 0


@dataclass(frozen=True)
class RequestedToCapacityRatio(LeastAllocated):
    """Scores nodes with a piecewise linear function of their utilization.

    `shape` lists the function's points as (utilization in percent, score from 0 to 100), by
    increasing utilization.
    """

    shape: Sequence[tuple[int, int]] = ((0, 0), (100, 100))

    def of(self, used: Numbers, capacity: Numbers) -> tuple[Scores, Mask]:
        share = np.minimum(used * 100 // np.maximum(capacity, 1), 100)
        score = self._line(share)
        return score, (score > 0) & (capacity > 0)

    def mean(self, total: Scores, weight: Scores) -> Scores:
        """Return the weighted mean, rounding halves up like upstream's math.Round."""
        return np.where(weight > 0, (2 * total + weight) // np.maximum(2 * weight, 1), 0)

    def _line(self, share: Numbers) -> Scores:
        """Map each node's utilization to a score by linear interpolation between the shape's
        points.

        The calculation uses integers and truncates towards zero, as Go does.
        """
        result = np.full(len(share), self.shape[-1][1], np.int64)
        for (x0, y0), (x1, y1) in zip(self.shape[-2::-1], self.shape[:0:-1], strict=True):
            rise = (y1 - y0) * (share - x0)
            step = np.sign(rise) * (np.abs(rise) // (x1 - x0))
            result = np.where(share <= x1, y0 + step, result)
        return np.where(share <= self.shape[0][0], self.shape[0][1], result)


def allocation_score(
    view: View, pod: PodInfo, strategy: LeastAllocated, inventory: Inventory
) -> Scores:
    """Return each node's weighted mean score over all resources, as if the pod ran there."""
    total: Scores = np.zeros(len(view), np.int64)
    weights: Scores = np.zeros(len(view), np.int64)
    for name, weight in strategy.weights.items():
        if not is_scalar(name):
            used, capacity = view.scored(name), view.allocatable(name)
        elif pod.scored_incoming.get(name):
            used, capacity = usage(view, pod, name, inventory)
        else:
            continue
        score, counts = strategy.of(used + pod.scored_incoming.get(name, 0), capacity)
        total += np.where(counts, weight * score, 0)
        weights += weight * counts
    return strategy.mean(total, weights)


def usage(view: View, pod: PodInfo, resource: str, inventory: Inventory) -> tuple[Numbers, Numbers]:
    """Return each node's requested amount and capacity of a resource.

    On a node that does not advertise the resource, the devices of its DeviceClass are counted.
    """
    used, capacity = view.requested(resource), view.allocatable(resource)
    catalog = view.columns.catalog
    if "/" not in resource or not (class_name := device_class(resource, catalog)):
        return used, capacity
    devices = []
    for device in inventory.published(catalog):
        with contextlib.suppress(CelError):  # DynamicResources reports the error.
            if device.is_usable and inventory.selects(
                catalog, {"deviceClassName": class_name}, device
            ):
                devices.append(device)
    allocated = {identity for identity, _ in taken(catalog, pod)}
    used, capacity = used.copy(), capacity.copy()
    for row, usable in enumerate(by_node(view, devices)):
        if not capacity[row]:
            capacity[row] = len(usable)
            used[row] = sum(device.identity in allocated for device in usable)
    return used, capacity
