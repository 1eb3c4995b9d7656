"""Decides how to evict ahead of Ray's memory monitor. This module performs no I/O.

Ray cannot kill a pod, so it would kill the cluster's components instead, and free almost nothing.
"""

from __future__ import annotations

from collections.abc import Iterable

from cluster.kubelet.eviction.ranking import Candidate
from cluster.kubelet.eviction.thresholds import Threshold
from cluster.kubelet.pods import admission

MARGIN_BYTES = 256 << 20
"""How much a pod may still grow between its eviction and its exit."""
_GROWTH_BYTES_PER_S = 1 << 30
_DELAY_S_MIN, _DELAY_S_MAX = 0.2, 10.0


def threshold(kept_free_bytes: int) -> Threshold:
    return Threshold("memory.available", str(kept_free_bytes + MARGIN_BYTES))


def delay_s(headroom_bytes: int) -> float:
    """Return the time until the next measurement, which is shorter the fuller the host is."""
    return min(_DELAY_S_MAX, max(_DELAY_S_MIN, headroom_bytes / _GROWTH_BYTES_PER_S))


def are_to_blame(candidates: Iterable[Candidate]) -> bool:
    """Return whether evictions can help. Otherwise Ray's tasks use the memory, and Ray acts."""
    excesses = (
        each.usage.get("memory", 0) - admission.requests(each.pod).get("memory", 0)
        for each in candidates
    )
    return sum(max(0, excess) for excess in excesses) >= MARGIN_BYTES
