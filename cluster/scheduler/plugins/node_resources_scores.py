"""The scoring strategies of NodeResourcesFit. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import numpy as np

from cluster.scheduler.columns import Mask, Numbers, View
from cluster.scheduler.framework import MAX_SCORE, Scores
from cluster.scheduler.model.pod_info import PodInfo

CPU_AND_MEMORY = {"cpu": 1, "memory": 1}
NATIVE = frozenset(["cpu", "memory", "ephemeral-storage", "pods"])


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
        over = (capacity == 0) | (used > capacity)
        share = np.where(over, 100, used * 100 // np.maximum(capacity, 1))
        score = self._line(share)
        return score, score > 0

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


def allocation_score(view: View, pod: PodInfo, strategy: LeastAllocated) -> Scores:
    """Return each node's weighted mean score over all resources, as if the pod ran there."""
    total: Scores = np.zeros(len(view), np.int64)
    weights: Scores = np.zeros(len(view), np.int64)
    for name, weight in strategy.weights.items():
        capacity, used = view.allocatable(name), view.scored(name) + pod.scored.get(name, 0)
        if is_scalar(name) and not pod.requests.get(name):
            capacity = np.zeros_like(capacity)
        score, counts = strategy.of(np.where(capacity > 0, used, 0), capacity)
        total += np.where(counts, weight * score, 0)
        weights += weight * counts
    return strategy.mean(total, weights)
