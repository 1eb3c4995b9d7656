"""Formats ages as kubectl does (duration.HumanDuration), with less precision for older ages."""

from __future__ import annotations

from cluster.machinery import meta

UNKNOWN = "<unknown>"


def human(seconds: float) -> str:
    """Format a duration with at most two units, such as `45s`, `3m12s`, `25m`, `4d2h` or `90d`."""
    whole = int(seconds)
    if whole < -1:
        return "<invalid>"
    whole = max(whole, 0)
    minutes, hours = whole // 60, whole // 3600
    if whole < 120:
        return f"{whole}s"
    if minutes < 10:
        return _two(minutes, "m", whole % 60, "s")
    if minutes < 180:
        return f"{minutes}m"
    if hours < 8:
        return _two(hours, "h", minutes % 60, "m")
    if hours < 48:
        return f"{hours}h"
    if hours < 24 * 8:
        return _two(hours // 24, "d", hours % 24, "h")
    days = hours // 24
    if days < 365 * 2:
        return f"{days}d"
    if days < 365 * 8:
        return _two(days // 365, "y", days % 365, "d")
    return f"{days // 365}y"


def resolution_s(seconds: int) -> int:
    """Return the interval, in seconds, at which the formatted age can change around this age."""
    return 1 if seconds < 600 else 60 if seconds < 8 * 3600 else 3600


def _two(first: int, unit: str, second: int, smaller: str) -> str:
    return f"{first}{unit}{second}{smaller}" if second else f"{first}{unit}"


class Placeholders(float):
    """A substitute for the current time, which makes a printer produce a cacheable row.

    `elapsed` returns a placeholder for each age when it gets this value. The value is NaN, so that
    any other use of the time fails instead of producing a wrong cell.
    """

    count = 0

    def __new__(cls) -> Placeholders:
        return super().__new__(cls, "nan")

    def mark(self, since_s: float) -> str:
        self.count += 1
        return f"\0{since_s:f}\0"


def elapsed(since_s: float, now_s: float) -> str:
    """Format the time since a Unix time. Printers must not use `now_s` in any other way."""
    return now_s.mark(since_s) if isinstance(now_s, Placeholders) else human(now_s - since_s)


def since(time: str | None, now_s: float) -> str:
    """Format the time since an RFC 3339 timestamp."""
    return elapsed(meta.parse_time(time), now_s) if time else UNKNOWN


def age(obj: meta.Object, now_s: float) -> str:
    return since(obj["metadata"].get("creationTimestamp"), now_s)


def name_and_age(obj: meta.Object, now_s: float) -> list[str]:
    """Return the row for kinds that have only the NAME and AGE columns."""
    return [obj["metadata"]["name"], age(obj, now_s)]
