"""Counts probe results for `/metrics/probes`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

from cluster.kubelet.stats.exposition import TYPE
from cluster.machinery.histogram import Histogram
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
    lines = [f"# HELP {_TOTAL} Probes of containers, by their result.", f"# TYPE {_TOTAL} counter"]
    lines += [line for pod, results in known for line in _counts(pod, results)]
    lines += [f"# HELP {_DURATION} How long probes took that succeeded."]
    lines += [f"# TYPE {_DURATION} histogram"]
    lines += [line for pod, results in known for line in _durations(pod, results)]
    return ("\n".join(lines) + "\n").encode(), TYPE


def _counts(pod: Object, results: ProbeResults) -> Iterator[str]:
    uid = pod["metadata"]["uid"]
    for (container, kind, result), count in results.counts.items():
        labels = f'{_labels(pod, container, kind)},pod_uid="{uid}",result="{result}"'
        yield f"{_TOTAL}{{{labels}}} {count}"


def _durations(pod: Object, results: ProbeResults) -> Iterator[str]:
    for (container, kind), durations in results.durations.items():
        yield from durations.lines(_DURATION, _labels(pod, container, kind))


def _labels(pod: Object, container: str, kind: str) -> str:
    metadata = pod["metadata"]
    whose = f'namespace="{metadata.get("namespace", "default")}",pod="{metadata["name"]}"'
    return f'container="{container}",{whose},probe_type="{kind.capitalize()}"'
