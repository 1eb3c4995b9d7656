"""The API server's metrics, in the Prometheus text format."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping

from actors import prometheus
from actors.prometheus import Histogram
from cluster.apiserver.request_labels import Labels
from cluster.machinery.resources import Resource

SLOW_S = (0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60)
BUCKETS_S = (0.005, 0.025, *SLOW_S)
"""The same bucket bounds as kube-apiserver's."""
REQUESTS, TERMINATIONS = "apiserver_request_total", "apiserver_request_terminations_total"
DURATION, OWN = "apiserver_request_duration_seconds", "apiserver_request_sli_duration_seconds"
USER_REQUESTS, USERS_MAX = "raykube_user_requests_total", 200


class Metrics:
    """The API server's request counts, request durations and gauges."""

    def __init__(self) -> None:
        self.watchers = 0
        self._requests: Counter[tuple[Labels, int]] = Counter()
        self._served: set[tuple[str, str]] = set()
        self._users: dict[str, int] = {}
        self._terminations: Counter[tuple[Labels, int]] = Counter()
        self._durations = defaultdict[str, Histogram](lambda: Histogram(BUCKETS_S))
        """Durations by verb only. The latency objectives use the other set, which excludes
        waits.
        """
        self._own = defaultdict[Labels, Histogram](lambda: Histogram(SLOW_S))

    def observe(self, labels: Labels, code: int, duration_s: float, outside_s: float) -> None:
        """Record a completed request. Durations of watches are not recorded.

        `outside_s` is the time that the request spent in queues and webhooks.
        """
        self._requests[labels, code] += 1
        if labels.verb == "WATCH":
            return
        self._durations[labels.verb].observe(duration_s)
        if not labels.dry_run:
            self._own[labels].observe(duration_s - outside_s)

    def set_served(self, resources: Iterable[Resource]) -> None:
        """Drop the series of resources that are no longer served, such as deleted CRDs."""
        served = {(each.group, each.plural) for each in resources}
        removed, self._served = self._served - served, served
        if not removed:
            return
        for counts in (self._requests, self._terminations):
            for labels, code in [*counts]:
                if (labels.group, labels.resource) in removed:
                    del counts[labels, code]
                    self._own.pop(labels, None)

    def count_user(self, name: str) -> None:
        """Count a request. Only the most recently active users are kept, and no nodes."""
        if not name.startswith("system:node:"):
            self._users[name] = self._users.pop(name, 0) + 1
            if len(self._users) > USERS_MAX:
                del self._users[next(iter(self._users))]

    def terminated(self, labels: Labels, code: int) -> None:
        """Record a request that the server terminated because of overload or a timeout."""
        self._terminations[labels, code] += 1

    def text(self, gauges: Iterable[tuple[str, str, float]], others: Iterable[str] = ()) -> bytes:
        """Render all metrics, with extra `gauges` (name, help, value) and the lines in `others`."""
        lines = [
            *others,
            *_counts(REQUESTS, self._requests),
            *prometheus.family(
                USER_REQUESTS, "counter", [({"user": name}, n) for name, n in self._users.items()]
            ),
            *_counts(TERMINATIONS, self._terminations),
            *prometheus.histograms(
                DURATION, [({"verb": v}, d) for v, d in self._durations.items()]
            ),
            *prometheus.histograms(OWN, [(_labels(key), d) for key, d in self._own.items()]),
        ]
        for name, text, value in (
            ("apiserver_longrunning_requests", "open watches", self.watchers),
            *gauges,
        ):
            lines += prometheus.family(name, "gauge", [({}, f"{value:g}")], text)
        return prometheus.page(lines).encode()


def _counts(name: str, found: Mapping[tuple[Labels, int], int]) -> list[str]:
    samples = [({**_labels(key), "code": code}, n) for (key, code), n in sorted(found.items())]
    return prometheus.family(name, "counter", samples)


def _labels(labels: Labels) -> dict[str, str]:
    return {**labels._asdict(), "component": "apiserver"}
