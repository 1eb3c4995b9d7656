"""NodeResourcesBalancedAllocation: prefers nodes whose resources would be evenly used."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

import numpy as np
from numpy.typing import NDArray

from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.framework import MAX_SCORE, Scope, ScorePlugin, Scores
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.node_resources_scores import is_scalar


class NodeResourcesBalancedAllocation(ScorePlugin):
    """Prefers nodes whose resources would be evenly used.

    The argument `resources` lists the resources to compare, and defaults to CPU and memory.
    """

    name = "NodeResourcesBalancedAllocation"
    scope = Scope.PODS

    def __init__(self, resources: Sequence[str] = ("cpu", "memory")) -> None:
        self._resources = resources

    def signature(self, pod: PodInfo) -> Hashable:
        return tuple(pod.requests.get(name, 0) for name in self._resources)

    def scores(self, pod: PodInfo, columns: Columns) -> bool:
        """Return whether to score nodes for this pod: it must request one of the balanced
        resources.
        """
        return any(pod.requests.get(name) for name in self._resources)

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Score nodes from 0 to 100. A lower standard deviation of utilization scores higher."""
        shares, present = [], []
        for name in self._resources:
            if is_scalar(name) and not pod.requests.get(name):
                continue
            capacity = view.allocatable(name)
            used = view.requested(name) + pod.requests.get(name, 0)
            shares.append(np.minimum(used / np.maximum(capacity, 1), 1.0))
            present.append(capacity > 0)
        return ((1 - _deviation(shares, present)) * MAX_SCORE).astype(np.int64)


def _deviation(
    shares: Sequence[NDArray[np.float64]], present: Sequence[Mask]
) -> NDArray[np.float64]:
    """Return the standard deviation of each node's utilization across its resources.

    For two resources, this is half their difference.
    """
    if len(shares) == 2:
        both = present[0] & present[1]
        return np.where(both, np.abs(shares[0] - shares[1]) / 2, 0.0)
    mask = np.stack(present)
    values = np.where(mask, np.stack(shares), 0.0)
    count = np.maximum(mask.sum(0), 1)
    mean = values.sum(0) / count
    spread = np.where(mask, values - mean, 0.0)
    deviation: NDArray[np.float64] = np.sqrt((spread * spread).sum(0) / count)
    return deviation
