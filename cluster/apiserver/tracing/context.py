"""The trace context of a request, from the W3C `traceparent` header.

It is propagated to the request's webhooks, even if tracing is off in this server.
"""

from __future__ import annotations

import re
from contextvars import ContextVar
from typing import NamedTuple

HEADER = "traceparent"
_FORM = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})")


class TraceContext(NamedTuple):
    """A W3C trace context: the trace and span IDs in hexadecimal, and the sampled flag."""

    trace_id: str
    span_id: str
    sampled: bool

    def __str__(self) -> str:
        return f"00-{self.trace_id}-{self.span_id}-{self.sampled:02x}"


_current: ContextVar[TraceContext | None] = ContextVar("trace", default=None)


def parse(header: str) -> TraceContext | None:
    """Parse a `traceparent` header. Returns None if it is invalid and must be ignored."""
    found = _FORM.fullmatch(header.strip())
    if found is None or not int(found[1], 16) or not int(found[2], 16):
        return None
    return TraceContext(found[1], found[2], bool(int(found[3], 16) & 1))


def enter(context: TraceContext | None) -> None:
    """Set the trace that subsequent outgoing requests belong to, or None for no trace."""
    _current.set(context)


def headers() -> dict[str, str]:
    """Return the trace headers for an outgoing request."""
    context = _current.get()
    return {} if context is None else {HEADER: str(context)}
