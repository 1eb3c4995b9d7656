"""Decide whether and when to repeat a request that a registry rejected. Pure."""

from __future__ import annotations

from email.utils import mktime_tz, parsedate_tz

from actors.backoff import exponential_s

RETRIES = 4
DELAY_S_MAX = 30.0
"""A longer Retry-After fails the pull, which leaves the waiting to the kubelet's back-off."""
_FIRST_DELAY_S = 0.5
_TRANSIENT = (429, 500, 502, 503, 504)


def delay_s(status: int, retry_after: str, attempt: int, wall_s: float) -> float | None:
    """Return the delay before the next request, or None for no retry. `attempt` starts at 0."""
    if status not in _TRANSIENT:
        return None
    requested_s = _requested_s(retry_after.strip(), wall_s)
    if requested_s is None:
        return exponential_s(attempt + 1, _FIRST_DELAY_S, DELAY_S_MAX)
    return max(requested_s, 0.0) if requested_s <= DELAY_S_MAX else None


def _requested_s(retry_after: str, wall_s: float) -> float | None:
    """Parse a Retry-After header, which is a number of seconds or an HTTP date."""
    if retry_after.isdecimal():
        return float(retry_after)
    try:
        date = parsedate_tz(retry_after)
        return mktime_tz(date) - wall_s if date else None
    except (ValueError, OverflowError):
        return None
