"""Latencies over time, and the objectives that are derived from them. This module does no I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise

from cluster.lab.agent import histogram
from cluster.lab.results.claims import objective
from cluster.lab.results.percentiles import percentile
from cluster.lab.results.records import (
    Objective,
)

RAYKUBE, OPERATOR, APPLICATION = "raykube", "operator", "application"
"""The subjects that an objective can judge."""
WINDOWS, SLOTS, TREND_SAMPLES_MIN = 5, 30, 3
Samples = Sequence[tuple[float, float]]
"""Pairs of a start time and a latency."""


class Latencies:
    """A histogram for each `slot_s` seconds. Percentiles come from merged histograms."""

    def __init__(self, slot_s: float) -> None:
        self.slot_s = slot_s
        self.slots = defaultdict[int, Counter[int]](Counter)

    def add(self, at_s: float, counts: Mapping[int, int]) -> None:
        self.slots[int(at_s / self.slot_s)].update(counts)

    def _merged(self, slots: Iterable[int]) -> Counter[int]:
        counts = Counter[int]()
        for slot in slots:
            counts.update(self.slots.get(slot))
        return counts

    def percentile(self, percent: int, slots: Iterable[int] | None = None) -> float | None:
        counts = self._merged(self.slots if slots is None else slots)
        return float(f"{histogram.percentile(counts, percent):.3g}") if counts else None

    def _growth_percent(self, length: int) -> float | None:
        """Estimate by how much the arrival rate exceeds the service rate.

        A queue that gets 10 % too many requests adds 0.1 s of latency per second. The fast requests
        of the last third are compared with the median of the first, so that jitter is no trend.
        """
        third = length // 3
        first, last = self._merged(range(third)), self._merged(range(length - third, length))
        if min(first.total(), last.total()) < TREND_SAMPLES_MIN:
            return None
        added_s = histogram.percentile(last, 10) - histogram.percentile(first, 50)
        between_s = (length - 0.9 * third - 0.5 * third) * self.slot_s
        return max(0.0, round(100 * added_s / between_s, 1))

    def objective(self, name: str, subject: str, limit_s: float) -> Objective:
        """Return the p99 objective, with the p99 of consecutive windows as a measure of noise."""
        length = max(self.slots, default=-1) + 1
        edges = pairwise(length * number // WINDOWS for number in range(WINDOWS + 1))
        return objective(name, self.percentile(99), limit_s) | {
            "subject": subject,
            "median": self.percentile(50),
            "windows": [*filter(None, (self.percentile(99, range(*edge)) for edge in edges))],
            "growthPercent": self._growth_percent(length),
        }


def p99(seconds: Sequence[float]) -> float | None:
    return round(percentile(sorted(seconds), 99), 3) if seconds else None


def sampled_objective(name: str, subject: str, limit_s: float, samples: Samples) -> Objective:
    """Like `Latencies.objective`, but with the exact p99 of single samples."""
    first_s, last_s = (min(samples)[0], max(samples)[0]) if samples else (0.0, 0.0)
    latencies = Latencies((last_s - first_s + 0.001) / SLOTS)
    for at_s, latency_s in samples:
        latencies.add(at_s - first_s, {histogram.bucket(latency_s): 1})
    exact = objective(name, p99([latency_s for _, latency_s in samples]), limit_s)
    return latencies.objective(name, subject, limit_s) | exact
