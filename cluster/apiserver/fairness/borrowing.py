"""Seat borrowing between priority levels, as in KEP-1040.

Each level's demand is measured per period. A level always keeps its non-lendable seats, and as many
of its nominal seats as it needs. The remaining seats are divided so that every level gets the same
fraction of its demand.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

PERIOD_S = 10.0
SMOOTHING = 0.977
"""The decay of past demand, with a half-life of 5 minutes."""


@dataclass(frozen=True)
class DemandStatistics:
    """The mean, standard deviation and maximum of the seat demand over a period."""

    mean: float = 0.0
    deviation: float = 0.0
    high: float = 0.0


class Demand:
    """Accumulates a priority level's seat demand over time. Updates with `set` are cheap."""

    __slots__ = ("_area", "_high", "_since_s", "_squares", "_started_s", "_value", "smoothed")

    def __init__(self, now_s: float) -> None:
        self._value, self.smoothed = 0.0, 0.0
        self._since_s = self._started_s = now_s
        self._area = self._squares = self._high = 0.0

    def set(self, value: float, now_s: float) -> None:
        passed_s = now_s - self._since_s
        self._area += self._value * passed_s
        self._squares += self._value * self._value * passed_s
        self._value, self._since_s = value, now_s
        if value > self._high:
            self._high = value

    def end_period(self, now_s: float) -> DemandStatistics:
        """Finish a period, update `smoothed`, and return the period's statistics."""
        self.set(self._value, now_s)
        length_s = now_s - self._started_s
        mean = self._area / length_s if length_s > 0 else self._value
        square = self._squares / length_s if length_s > 0 else mean * mean
        found = DemandStatistics(mean, math.sqrt(max(0.0, square - mean * mean)), self._high)
        self._started_s, self._area, self._squares, self._high = now_s, 0.0, 0.0, self._value
        envelope = min(found.high, found.mean + found.deviation)
        self.smoothed = max(envelope, SMOOTHING * self.smoothed + (1 - SMOOTHING) * envelope)
        return found


@dataclass(frozen=True)
class Share:
    """One level's current minimum, maximum and desired number of seats."""

    least: float
    most: float
    wanted: float


def allocate(seats: int, shares: Sequence[Share]) -> list[int] | None:
    """Divide the seats so that each level gets the same fraction of its demand, within bounds.

    Returns None if the bounds cannot be met. The total grows with the fraction, so the fraction is
    found by bisection.
    """
    if sum(s.least for s in shares) > seats or sum(s.most for s in shares) < seats:
        return None
    wanted = [max(share.wanted, 1e-9) for share in shares]

    def given(fraction: float) -> list[float]:
        return [
            min(share.most, max(share.least, fraction * want))
            for share, want in zip(shares, wanted, strict=True)
        ]

    low, high = 0.0, max((s.most / w for s, w in zip(shares, wanted, strict=True)), default=0.0)
    for _ in range(100):
        middle = (low + high) / 2
        low, high = (middle, high) if sum(given(middle)) < seats else (low, middle)
    return _rounded(given(high), seats)


def _rounded(exact: Sequence[float], seats: int) -> list[int]:
    """Round to whole seats with the same total, by largest remainder."""
    found = [math.floor(each + 1e-9) for each in exact]
    order = sorted(range(len(exact)), key=lambda at: found[at] - exact[at])
    for at in order[: max(0, seats - sum(found))]:
        found[at] += 1
    return found
