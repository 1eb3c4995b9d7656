"""Parses and formats timestamps and durations, and converts between time zones."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from cluster.machinery import durations
from cluster.machinery.cel.bounds import checked_time
from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.cel.values import Duration, Timestamp

NS = 10**9
_TIMESTAMP = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)[Tt](\d\d):(\d\d):(\d\d)(?:[.,](\d{1,30}))?(?:([Zz])|([+-])(\d\d):(\d\d))"
)
_OFFSET = re.compile(r"([+-]?)(\d\d):(\d\d)")
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def parse_timestamp(text: str) -> Timestamp:
    """Parse an RFC 3339 timestamp."""
    match = _TIMESTAMP.fullmatch(text)
    try:
        if match is None:
            raise ValueError(text)
        parts = [int(p) for p in match.groups()[:6]]
        moment = datetime(*parts, tzinfo=UTC)  # type: ignore[arg-type,misc]
    except ValueError:
        raise EvaluationError(f'type conversion error from "{text}" to timestamp') from None
    ns = int((match[7] or "").ljust(9, "0")[:9])
    offset_s = 0
    if match[9]:
        offset_s = (int(match[10]) * 3600 + int(match[11]) * 60) * (1 if match[9] == "+" else -1)
    seconds = (moment - _EPOCH) // timedelta(seconds=1) - offset_s
    return checked_time(seconds * NS + ns)


def from_seconds(seconds: int) -> Timestamp:
    return checked_time(seconds * NS)


def format_timestamp(value: Timestamp) -> str:
    """Format a timestamp as RFC 3339 in UTC, without trailing zeros in the fraction."""
    seconds, ns = divmod(value.ns, NS)
    whole = (_EPOCH + timedelta(seconds=seconds)).isoformat()[:19]
    fraction = f".{ns:09d}".rstrip("0") if ns else ""
    return f"{whole}{fraction}Z"


def parse_duration(text: str) -> Duration:
    try:
        return Duration(durations.nanoseconds(text))
    except ValueError:
        raise EvaluationError(f'type conversion error from "{text}" to duration') from None


def duration_seconds(value: Duration) -> str:
    """Format a duration in seconds, as CEL does: `1.5s`."""
    sign = "-" if value.ns < 0 else ""
    seconds, ns = divmod(abs(value.ns), NS)
    fraction = f".{ns:09d}".rstrip("0") if ns else ""
    return f"{sign}{seconds}{fraction}s"


def at(value: Timestamp, zone: str = "UTC") -> datetime:
    """Return the local time in a zone, which is given by name or as an offset (`-08:00`)."""
    try:
        moment = _EPOCH + timedelta(microseconds=value.ns // 1000)
        return moment.astimezone(_zone(zone))
    except (OverflowError, ValueError) as error:
        raise EvaluationError(f"timestamp overflow: {error}") from None


def _zone(name: str) -> tzinfo:
    match = _OFFSET.fullmatch(name)
    if match is not None:
        minutes = (int(match[2]) * 60 + int(match[3])) * (-1 if match[1] == "-" else 1)
        if abs(minutes) >= 24 * 60:
            raise EvaluationError(f"unknown time zone {name}")
        return timezone(timedelta(minutes=minutes))
    try:
        return ZoneInfo(name or "UTC")
    except (ZoneInfoNotFoundError, ValueError, OSError):
        raise EvaluationError(f"unknown time zone {name}") from None
