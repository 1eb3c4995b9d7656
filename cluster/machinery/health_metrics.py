"""The results of a component's health checks, for `/metrics/slis`."""

from __future__ import annotations

from collections import Counter

from actors import prometheus

_LAST = "kubernetes_healthcheck"
_TOTAL = "kubernetes_healthchecks_total"


class HealthMetrics:
    """Counts the results of health checks each time they run, as upstream does."""

    def __init__(self) -> None:
        self._last: dict[tuple[str, str], bool] = {}
        self._total: Counter[tuple[str, str, str]] = Counter()

    def record(self, page: str, check: str, passed: bool) -> None:
        """Record the result of a check. `page` is "healthz", "livez" or "readyz"."""
        self._last[check, page] = passed
        self._total[check, "success" if passed else "error", page] += 1

    def text(self) -> str:
        last = [
            ({"name": check, "type": page}, passed)
            for (check, page), passed in sorted(self._last.items())
        ]
        total = [
            ({"name": check, "status": status, "type": page}, count)
            for (check, status, page), count in sorted(self._total.items())
        ]
        lines = prometheus.family(_LAST, "gauge", last, "The result of a single healthcheck.")
        lines += prometheus.family(_TOTAL, "counter", total, "The results of all healthchecks.")
        return prometheus.page(lines)
