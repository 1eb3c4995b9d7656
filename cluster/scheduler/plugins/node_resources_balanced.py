"""NodeResourcesBalancedAllocation: prefers nodes whose resource usage the pod evens out."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

import numpy as np
from numpy.typing import NDArray

from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.devices.inventory import Inventory
from cluster.scheduler.framework import MAX_SCORE, Scope, ScorePlugin, Scores
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.node_resources_scores import is_scalar, usage


class NodeResourcesBalancedAllocation(ScorePlugin):
    """Prefers nodes whose resource usage the pod evens out.

    The argument `resources` lists the resources to compare, and defaults to CPU and memory.
    """

    name = "NodeResourcesBalancedAllocation"
    scope = Scope.PODS

    def __init__(self, resources: Sequence[str] = ("cpu", "memory")) -> None:
        self._resources = resources
        self._inventory = Inventory()

    def signature(self, pod: PodInfo) -> Hashable:
        return tuple(pod.requests.get(name, 0) for name in self._resources)

    def scores(self, pod: PodInfo, columns: Columns) -> bool:
        """Return whether to score nodes for this pod: it must request one of the balanced
        resources.
        """
        return any(pod.requests.get(name) for name in self._resources)

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Score the change in each node's balance from 50 to 100, where 75 means no change."""
        shares, present = [], []
        for name in self._resources:
            request = pod.requests.get(name, 0)
            if is_scalar(name) and not request:
                continue
            used, capacity = usage(view, pod, name, self._inventory)
            before_and_after = np.array((used, used + request))
            shares.append(np.minimum(before_and_after / np.maximum(capacity, 1), 1.0))
            present.append(capacity > 0)
        balance = ((1 - _deviation(shares, present)) * MAX_SCORE).astype(np.int64)
        scores: Scores = (3 * MAX_SCORE // 2 + balance[1] - balance[0]) // 2
        return scores


def _deviation(
    shares: Sequence[NDArray[np.float64]], present: Sequence[Mask]
) -> NDArray[np.float64]:
    """Return the standard deviation of each node's utilization across its resources.

    Each share has one row without the pod and one with it. For two resources, the deviation is half
    their difference.
    """
    if len(shares) == 2:
        both = present[0] & present[1]
        return np.where(both, np.abs(shares[0] - shares[1]) / 2, 0.0)
    mask = np.stack(present)[:, np.newaxis]
    values = np.where(mask, np.stack(shares), 0.0)
    count = np.maximum(mask.sum(0), 1)
    mean = values.sum(0) / count
    spread = np.where(mask, values - mean, 0.0)
    deviation: NDArray[np.float64] = np.sqrt((spread * spread).sum(0) / count)
    return deviation
