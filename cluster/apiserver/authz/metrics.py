"""Metrics of configured authorizers, under kube-apiserver's names. They survive reloads."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from actors import prometheus
from cluster.apiserver.authz.attributes import NO_OPINION, Attributes, Authorizer, Decision

_PREFIX = "apiserver_authorization"
_BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10)


class AuthorizationMetrics:
    def __init__(self) -> None:
        self._counts = defaultdict[str, Counter[tuple[tuple[str, str], ...]]](Counter)
        self._durations = defaultdict[tuple[str, str], prometheus.Histogram](
            lambda: prometheus.Histogram(_BUCKETS_S)
        )

    def count(self, metric: str, **labels: str) -> None:
        self._counts[metric][tuple(labels.items())] += 1

    def observe_webhook(self, name: str, result: str, duration_s: float) -> None:
        self.count("webhook_evaluations", name=name, result=result)
        self._durations[name, result].observe(duration_s)

    def lines(self) -> Iterator[str]:
        for metric, counts in self._counts.items():
            samples = [(dict(labels), count) for labels, count in counts.items()]
            yield from prometheus.family(f"{_PREFIX}_{metric}_total", "counter", samples)
        durations = [({"name": n, "result": r}, each) for (n, r), each in self._durations.items()]
        yield from prometheus.histograms(f"{_PREFIX}_webhook_duration_seconds", durations)


@dataclass(frozen=True)
class CountingAuthorizer:
    """Counts the requests that an authorizer allows or denies."""

    inner: Authorizer
    name: str
    type: str
    metrics: AuthorizationMetrics

    async def decide(self, asked: Attributes) -> Decision:
        decision = await self.inner.decide(asked)
        if decision.outcome != NO_OPINION:
            outcome = "allowed" if decision.allowed else "denied"
            self.metrics.count("decisions", decision=outcome, name=self.name, type=self.type)
        return decision
