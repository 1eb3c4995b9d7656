"""An additional cost limit that keeps expressions from blocking the event loop.

The server evaluates an expression within a `TimeSlice`. If it costs more than COST, it raises
`TimeSliceExceeded` and is evaluated again in a thread with its full budget.
"""

from __future__ import annotations

from contextvars import ContextVar

COST = 25_000.0
"""Corresponds to a few milliseconds."""

_limited: ContextVar[bool] = ContextVar("limited", default=False)


class TimeSliceExceeded(Exception):
    """The expression costs more than COST. It has no result yet."""


class TimeSlice:
    """Meters created in this context raise `TimeSliceExceeded` after COST units."""

    def __enter__(self) -> None:
        self._token = _limited.set(True)

    def __exit__(self, *_: object) -> None:
        _limited.reset(self._token)


def limited() -> bool:
    """Whether this runs within a time slice."""
    return _limited.get()
