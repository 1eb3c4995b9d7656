"""Counts probe results for `/metrics/probes`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from actors import prometheus
from actors.prometheus import Histogram
from cluster.machinery.meta import Object

_TOTAL, _DURATION = "prober_probe_total", "prober_probe_duration_seconds"


class ProbeResults:
    """One pod's probe results, across container restarts."""

    def __init__(self) -> None:
        self.counts: Counter[tuple[str, str, str]] = Counter()
        """Counts by container, probe type and result."""
        self.durations: dict[tuple[str, str], Histogram] = {}
        """The durations of successful probes, by container and probe type."""

    def note(self, container: str, kind: str, succeeded: bool, duration_s: float) -> None:
        """Record a result. `kind` is startup, liveness or readiness."""
        self.counts[container, kind, "successful" if succeeded else "failed"] += 1
        if succeeded:
            self.durations.setdefault((container, kind), Histogram()).observe(duration_s)


async def page(pods: Iterable[tuple[Object, ProbeResults]]) -> tuple[bytes, str]:
    """Format the results of these pods as Prometheus text."""
    known = list(pods)
    counts = [
        ({**_labels(pod, container, kind), "pod_uid": pod["metadata"]["uid"], "result": result}, n)
        for pod, results in known
        for (container, kind, result), n in results.counts.items()
    ]
    durations = [
        (_labels(pod, container, kind), histogram)
        for pod, results in known
        for (container, kind), histogram in results.durations.items()
    ]
    lines = prometheus.family(_TOTAL, "counter", counts, "Probes of containers, by their result.")
    lines += prometheus.histograms(_DURATION, durations, "Duration of successful probes.")
    return prometheus.page(lines).encode(), prometheus.CONTENT_TYPE


def _labels(pod: Object, container: str, kind: str) -> dict[str, str]:
    return {
        "container": container,
        "namespace": pod["metadata"].get("namespace", "default"),
        "pod": pod["metadata"]["name"],
        "probe_type": kind.capitalize(),
    }
