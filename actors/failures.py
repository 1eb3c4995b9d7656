"""Counts unexpected exceptions in background tasks, and reports them in a component's health.

Tasks find their component's `Failures` object through a context variable.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterator
from contextvars import ContextVar
from dataclasses import dataclass

from actors import prometheus
from actors.backoff import exponential_s
from actors.component import Health

FIRST_DELAY_S, DELAY_MAX_S = 0.1, 30.0
PATIENCE = 3
"""A component is not ready once one of its loops has failed this many times in a row."""
STEADY_S, STEADY_MAX_S = 10.0, 300.0
TROUBLES_MAX = 100

METRIC = "raykube_background_failures_total"
ABOUT_METRIC = "Unexpected exceptions of background work."


@dataclass(frozen=True)
class Trouble:
    """The most recent failure of a background task, which is reported until `until_s`."""

    text: str
    in_a_row: int
    until_s: float


def steady_s(ran_s: float) -> float:
    """Return how long a restarted loop must run before its last failure is no longer reported.

    `ran_s` is how long the loop had run before that failure.
    """
    return min(STEADY_S + 2 * ran_s, STEADY_MAX_S)


class Failures:
    """Records the background task failures of the components in one process."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        """Failures by kind of work. The number of kinds is bounded."""
        self._troubles: dict[str, Trouble] = {}

    def add(self, kind: str, about: str, error: BaseException, now_s: float) -> None:
        """Record the failure of a task that is not retried.

        Health reports include it for one minute.
        """
        self.counts[kind] += 1
        self._tell(f"{kind} {about}".rstrip(), Trouble(said(error), 0, now_s + 60.0))

    def add_loop(
        self, kind: str, about: str, error: BaseException, now_s: float, ran_s: float
    ) -> float:
        """Record that a loop failed after `ran_s`, and return the delay before its restart."""
        self.counts[kind] += 1
        name = f"{kind} {about}".rstrip()
        old = self._troubles.get(name)
        in_a_row = 1 + (old.in_a_row if old is not None and now_s < old.until_s else 0)
        wait_s = exponential_s(in_a_row, FIRST_DELAY_S, DELAY_MAX_S)
        self._tell(name, Trouble(said(error), in_a_row, now_s + wait_s + steady_s(ran_s)))
        return wait_s

    def health(self, now_s: float) -> Health:
        """Return a health report of recent failures, which is not ready if a loop keeps failing."""
        troubles = {n: each for n, each in self._troubles.items() if now_s < each.until_s}
        detail = "; ".join(f"{name} failed: {each.text}" for name, each in [*troubles.items()][-3:])
        return Health(all(each.in_a_row < PATIENCE for each in troubles.values()), detail)

    def lines(self) -> list[str]:
        """Return the failure counters in Prometheus' text format."""
        counts = (({"task": kind}, count) for kind, count in sorted(self.counts.items()))
        return prometheus.family(METRIC, "counter", counts, ABOUT_METRIC)

    @contextlib.contextmanager
    def collected(self) -> Iterator[None]:
        """Make this object collect the failures of all `Tasks` groups created in the `with`
        block.

        This also covers groups that are created after the block by a task that it started.
        """
        token = _CURRENT.set(self)
        try:
            yield
        finally:
            _CURRENT.reset(token)

    def _tell(self, name: str, trouble: Trouble) -> None:
        self._troubles.pop(name, None)  # Reinsert the entry, to keep the dict ordered by recency.
        self._troubles[name] = trouble
        if len(self._troubles) > TROUBLES_MAX:
            del self._troubles[next(iter(self._troubles))]


def said(error: BaseException) -> str:
    """Describe an exception in one line. For an exception group, describe its first member."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    text = " ".join(str(error).split())[:200]
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


_CURRENT: ContextVar[Failures] = ContextVar("failures of the component")


def of_component() -> Failures:
    """Return the current component's `Failures`, or a new instance outside of any component."""
    return _CURRENT.get(None) or Failures()
