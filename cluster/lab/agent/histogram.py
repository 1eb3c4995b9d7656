"""Latency histograms with logarithmic buckets, as in DDSketch. Adding the counts merges them."""

from __future__ import annotations

import math
from collections.abc import Mapping

_RATIO, _SMALLEST_S = 1.01, 1e-5


def bucket(seconds: float) -> int:
    return math.ceil(math.log(max(seconds, _SMALLEST_S) / _SMALLEST_S, _RATIO))


def percentile(counts: Mapping[int, int], percent: int) -> float:
    """Return a percentile in seconds, at most 1 % too high. An empty histogram gives 0."""
    total = sum(counts.values())
    rank = math.ceil(total * percent / 100) - 1  # The nearest rank, as in `results.percentiles`.
    for index in sorted(counts):
        rank -= counts[index]
        if rank < 0:
            return _SMALLEST_S * _RATIO**index
    return 0.0
