"""Metrics of a work queue, with the names of client-go (`workqueue_*`)."""

from __future__ import annotations

from collections.abc import Iterator

from actors import prometheus
from actors.prometheus import Histogram
from actors.seams import Clock

BOUNDS_S = (0.0001, 0.001, 0.01, 0.1, 1.0, 10.0, 100.0)
"""Upper bounds of the histogram buckets, in seconds."""


class QueueMetrics:
    """Records the queue's operations on its keys."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._waiting: dict[str, float] = {}
        self._working: dict[str, float] = {}
        self.waited, self.worked = Histogram(BOUNDS_S), Histogram(BOUNDS_S)
        self.adds = self.retries = 0

    def added(self, key: str) -> None:
        self.adds += 1
        self._waiting.setdefault(key, self._clock.now())

    def taken(self, key: str) -> None:
        now_s = self._clock.now()
        self.waited.observe(now_s - self._waiting.pop(key, now_s))
        self._working[key] = now_s

    def done(self, key: str) -> None:
        now_s = self._clock.now()
        self.worked.observe(now_s - self._working.pop(key, now_s))

    def lines(self, name: str, depth: int) -> Iterator[str]:
        """Yield Prometheus text for the queue `name`, which holds `depth` keys."""
        labels = {"name": name}
        ages_s = [self._clock.now() - since_s for since_s in self._working.values()]
        values: dict[str, prometheus.Value] = {
            "workqueue_depth": depth,
            "workqueue_adds_total": self.adds,
            "workqueue_retries_total": self.retries,
            "workqueue_unfinished_work_seconds": f"{sum(ages_s):g}",
            "workqueue_longest_running_processor_seconds": f"{max(ages_s, default=0.0):g}",
        }
        for metric, value in values.items():
            yield prometheus.sample(metric, labels, value)
        yield from self.waited.lines("workqueue_queue_duration_seconds", labels)
        yield from self.worked.lines("workqueue_work_duration_seconds", labels)
