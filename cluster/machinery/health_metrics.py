"""The results of a component's health checks, for `/metrics/slis`."""

from __future__ import annotations

from collections import Counter

_LAST = "kubernetes_healthcheck"
_TOTAL = "kubernetes_healthchecks_total"


class HealthMetrics:
    """Counts each check when it is made, as upstream does."""

    def __init__(self) -> None:
        self._last: dict[tuple[str, str], bool] = {}
        self._total: Counter[tuple[str, str, str]] = Counter()

    def record(self, page: str, check: str, passed: bool) -> None:
        """`page`: healthz, livez or readyz."""
        self._last[check, page] = passed
        self._total[check, "success" if passed else "error", page] += 1

    def text(self) -> str:
        last = [
            f'{_LAST}{{name="{check}",type="{page}"}} {passed:d}'
            for (check, page), passed in sorted(self._last.items())
        ]
        total = [
            f'{_TOTAL}{{name="{check}",status="{status}",type="{page}"}} {count}'
            for (check, status, page), count in sorted(self._total.items())
        ]
        head = [f"# HELP {_LAST} The result of a single healthcheck.", f"# TYPE {_LAST} gauge"]
        then = [f"# HELP {_TOTAL} The results of all healthchecks.", f"# TYPE {_TOTAL} counter"]
        return "\n".join([*head, *last, *then, *total]) + "\n"
