"""Measures the time from the last fault until all components are ready and have leaders.

This module does no I/O.
"""

from __future__ import annotations

from dataclasses import dataclass

TOLD_S = 2.0
"""Maximum delay until the supervisor publishes the effect of a fault."""


@dataclass
class Recovery:
    """Tracks the recovery time. Times are in seconds on the monotonic clock."""

    faults_end_s: float = 0.0
    _whole_since_s: float | None = None
    _took_s: float | None = None

    def faults_end(self, at_s: float) -> None:
        """Set the time at which the last fault ends, from which the recovery time is measured."""
        self.faults_end_s, self._took_s = at_s, None

    def note(self, now_s: float, *, whole: bool) -> None:
        if not whole:
            self._whole_since_s = None
            return
        if self._whole_since_s is None:
            self._whole_since_s = now_s
        if self._took_s is None and now_s >= self.faults_end_s + TOLD_S:
            self._took_s = max(0.0, self._whole_since_s - self.faults_end_s)

    @property
    def took_s(self) -> float | None:
        """The time until the cluster was first healthy again, or None if it is unhealthy now."""
        return None if self._whole_since_s is None else self._took_s
