"""The request times that the tests of the baseline and of stability use."""

from __future__ import annotations

from collections.abc import Iterable, Iterator


def paced(latencies: Iterable[float]) -> Iterator[tuple[float, float]]:
    """Yield the start and the end of consecutive requests, at most ten per second."""
    now_s = 0.0
    for latency_s in latencies:
        yield now_s, now_s + latency_s
        now_s += max(latency_s, 0.1)
