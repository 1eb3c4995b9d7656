"""An additional cost limit that keeps expressions from blocking the event loop.

The server first evaluates an expression inside a `TimeSlice`. An expression that costs more than
COST raises `TimeSliceExceeded`, and is then evaluated again in a thread with its full budget.
"""

from __future__ import annotations

from contextvars import ContextVar

COST = 25_000.0
"""Corresponds to a few milliseconds."""

_limited: ContextVar[bool] = ContextVar("limited", default=False)


class TimeSliceExceeded(Exception):
    """The expression is too expensive for the event loop and must be evaluated in a thread."""


class TimeSlice:
    """Meters created in this context raise `TimeSliceExceeded` after COST units."""

    def __enter__(self) -> None:
        self._token = _limited.set(True)

    def __exit__(self, *_: object) -> None:
        _limited.reset(self._token)


def limited() -> bool:
    """Return whether the caller is running inside a `TimeSlice`."""
    return _limited.get()
