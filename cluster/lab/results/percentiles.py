"""Computes percentiles by nearest rank, as Kubernetes' scalability tests do.

The p99 is the smallest sample that at least 99 % of the samples do not exceed.
"""

from __future__ import annotations

from collections.abc import Iterable


def percentile(samples: Iterable[float], percent: float) -> float:
    """Return a percentile, or 0 if there are no samples."""
    return weighted_percentile(((sample, 1) for sample in samples), percent)


def weighted_percentile(samples: Iterable[tuple[float, float]], percent: float) -> float:
    """Return a percentile of pairs of a value and a weight, or 0 if there are none."""
    ordered = sorted(samples)
    remaining = sum(weight for _, weight in ordered) * percent / 100
    for value, weight in ordered:
        remaining -= weight
        if remaining <= 1e-9:
            return value
    return ordered[-1][0] if ordered else 0.0
