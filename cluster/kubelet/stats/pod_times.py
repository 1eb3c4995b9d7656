"""Histograms of pod start and pod worker durations."""

from __future__ import annotations

from collections.abc import Iterator

from actors import prometheus
from actors.prometheus import Histogram

STARTS_S = (0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900,
            1200, 1800, 2700, 3600)  # fmt: skip
"""Upstream's histogram buckets."""
START, PASS = "kubelet_pod_start_duration_seconds", "kubelet_pod_worker_duration_seconds"


class PodTimes:
    def __init__(self) -> None:
        self.starts = Histogram(STARTS_S)
        """The time from when the kubelet first sees a pod until it runs."""
        self.passes = {"create": Histogram(), "sync": Histogram()}
        """The durations of a pod worker's first pass and of its later passes."""

    def lines(self) -> Iterator[str]:
        """Yield the metrics as Prometheus text."""
        yield from prometheus.histograms(START, [({}, self.starts)])
        passes = [({"operation_type": kind}, each) for kind, each in self.passes.items()]
        yield from prometheus.histograms(PASS, passes)
