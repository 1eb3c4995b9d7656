"""Computes delays for exponential back-off. This module does no I/O."""

from __future__ import annotations

_DOUBLINGS_MAX = 60
"""Keeps the power from overflowing. Every limit is reached long before."""


def exponential_s(failures: int, first_s: float, limit_s: float) -> float:
    """Return the delay after `failures` consecutive failures.

    The delay starts at `first_s` and doubles with each failure, up to `limit_s`.
    """
    return min(first_s * 2.0 ** min(failures - 1, _DOUBLINGS_MAX), limit_s)


class Backoff:
    """Counts the consecutive failures of one retry loop."""

    def __init__(self, first_s: float, limit_s: float) -> None:
        self._first_s, self._limit_s, self._failures = first_s, limit_s, 0

    def next_s(self) -> float:
        """Record a failure, and return the delay before the next attempt."""
        self._failures += 1
        return exponential_s(self._failures, self._first_s, self._limit_s)

    def reset(self) -> None:
        self._failures = 0
