"""How soon after the last fault every component was ready and led again. Pure."""

from __future__ import annotations

from dataclasses import dataclass

TOLD_S = 2.0
"""Within this time the supervisor has published what a fault did."""


@dataclass
class Recovery:
    """Times are seconds of the monotonic clock."""

    faults_end_s: float = 0.0
    _whole_since_s: float | None = None
    _took_s: float | None = None

    def faults_end(self, at_s: float) -> None:
        """It has to recover anew."""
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
        """Until it was whole for the first time; None unless it is whole now."""
        return None if self._whole_since_s is None else self._took_s
