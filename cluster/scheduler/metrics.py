"""The scheduler's metrics, under kube-scheduler's names."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from actors import prometheus
from actors.prometheus import Histogram

DURATION = "scheduler_scheduling_attempt_duration_seconds"
ATTEMPTS_S = tuple(0.001 * 2**n for n in range(15))
WAITS_S = tuple(0.01 * 2**n for n in range(20))
"""kube-scheduler's histogram buckets."""


class Metrics:
    def __init__(self) -> None:
        self.attempts: Counter[tuple[str, str]] = Counter()
        """Attempts by result and profile."""
        self.durations: dict[tuple[str, str], Histogram] = {}
        self.algorithm, self.waited = Histogram(ATTEMPTS_S), Histogram(WAITS_S)
        self.preemptions = self.victims = 0

    def attempted(self, result: str, profile: str, duration_s: float) -> None:
        """Record an attempt and its duration. `result` is scheduled, unschedulable or error."""
        self.attempts[result, profile] += 1
        found = self.durations.setdefault((result, profile), Histogram(ATTEMPTS_S))
        found.observe(duration_s)

    def lines(self, pending: Mapping[str, int]) -> Iterator[str]:
        """Yield the metrics as Prometheus text."""
        for (result, profile), count in sorted(self.attempts.items()):
            labels = {"profile": profile, "result": result}
            yield prometheus.sample("scheduler_schedule_attempts_total", labels, count)
            yield from self.durations[result, profile].lines(DURATION, labels)
        yield from self.algorithm.lines("scheduler_scheduling_algorithm_duration_seconds", {})
        yield from self.waited.lines("scheduler_pod_scheduling_sli_duration_seconds", {})
        yield prometheus.sample("scheduler_preemption_attempts_total", {}, self.preemptions)
        yield prometheus.sample("scheduler_preemption_victims_sum", {}, self.victims)
        names = {"active": "active", "backoff": "backoff", "parked": "unschedulable"}
        for name, queue in names.items():
            yield prometheus.sample("scheduler_pending_pods", {"queue": queue}, pending[name])
