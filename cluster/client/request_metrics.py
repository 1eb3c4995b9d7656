"""Metrics of a component's API requests, under client-go's names (`rest_client_*`)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from actors import prometheus
from actors.prometheus import Histogram

TOTAL, DURATION = "rest_client_requests_total", "rest_client_request_duration_seconds"
BOUNDS_S = (0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60)
FAILED = "<error>"
"""The status label of a request that got no response."""


class RequestMetrics:
    def __init__(self) -> None:
        self._counts: Counter[tuple[str, str, int | str]] = Counter()
        self._durations = defaultdict[tuple[str, str], Histogram](lambda: Histogram(BOUNDS_S))

    def observe(self, host: str, method: str, status: int | str, duration_s: float) -> None:
        """Record one request attempt. `duration_s` is the time until the response headers
        arrived.
        """
        self._counts[host, method, status] += 1
        self._durations[host, method].observe(duration_s)

    def lines(self) -> Iterator[str]:
        """Yield the metrics as Prometheus text."""
        yield from prometheus.header(TOTAL, "counter")
        for (host, method, status), count in self._counts.items():
            yield prometheus.sample(TOTAL, {"code": status, "host": host, "method": method}, count)
        yield from prometheus.header(DURATION, "histogram")
        for (host, method), durations in self._durations.items():
            yield from durations.lines(DURATION, {"host": host, "verb": method})
