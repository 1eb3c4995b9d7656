"""Separates a lasting failure, which makes a component unready, from a passing one."""

from __future__ import annotations

from actors.seams import Clock

LASTING_S = 15.0
"""Longer than the restart of an API server or an election in the store."""


class Outage:
    """Tracks the consecutive failures of an operation that its owner keeps retrying."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._since_s: float | None = None
        self.problem = ""
        """The latest failure, once every attempt has failed for `LASTING_S`."""

    def record_failure(self, problem: str) -> None:
        if self._since_s is None:
            self._since_s = self._clock.now()
        if self._clock.now() - self._since_s >= LASTING_S:
            self.problem = problem

    def record_success(self) -> None:
        self._since_s = None
        self.problem = ""
