"""A Prometheus histogram of durations."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import accumulate

USUAL_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)
"""The bounds of Prometheus' client libraries."""


class Histogram:
    """`bounds_s`: upper bounds of its buckets, ascending."""

    __slots__ = ("_bounds_s", "_counts", "_sum_s")

    def __init__(self, bounds_s: Sequence[float] = USUAL_S) -> None:
        self._bounds_s = bounds_s
        self._counts = [0] * (len(bounds_s) + 1)
        self._sum_s = 0.0

    def observe(self, duration_s: float) -> None:
        self._counts[bisect_left(self._bounds_s, duration_s)] += 1
        self._sum_s += duration_s

    def lines(self, name: str, labels: str) -> Iterator[str]:
        """Prometheus text; `labels` as in `name="job"`."""
        total = 0
        before, whole = (f"{labels},", f"{{{labels}}}") if labels else ("", "")
        bounds = [*(f"{bound:g}" for bound in self._bounds_s), "+Inf"]
        for bound, total in zip(bounds, accumulate(self._counts), strict=True):
            yield f'{name}_bucket{{{before}le="{bound}"}} {total}'
        yield f"{name}_sum{whole} {self._sum_s:g}"
        yield f"{name}_count{whole} {total}"
