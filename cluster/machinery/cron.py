"""Parses cron schedules like upstream (robfig/cron's standard format).

A schedule has five fields (minute, hour, day of month, month, day of week) of lists, ranges, steps
and names. It can also be a macro such as `@hourly`, or `@every 1h30m`.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.machinery import durations

MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
MACROS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}
_WILDCARDS = ("*", "?")
_FIELDS: tuple[tuple[int, int, dict[str, int]], ...] = (
    (0, 59, {}),
    (0, 23, {}),
    (1, 31, {}),
    (1, 12, {name: at for at, name in enumerate(MONTHS, 1)}),
    (0, 6, {name: at for at, name in enumerate(DAYS)}),
)


@dataclass(frozen=True, slots=True)
class Schedule:
    """A parsed cron schedule: the allowed values of each field, or the interval of `@every`.

    `any_day` and `any_weekday` are set if that field is `*`. The other of the two fields then
    determines the days on its own.
    """

    minutes: frozenset[int] = frozenset()
    hours: frozenset[int] = frozenset()
    days: frozenset[int] = frozenset()
    months: frozenset[int] = frozenset()
    weekdays: frozenset[int] = frozenset()
    any_day: bool = False
    any_weekday: bool = False
    every_s: int = 0


def parse(text: str) -> Schedule:
    """Parse a schedule. Raises ValueError with a message for the user."""
    if text.startswith("@every "):
        return Schedule(every_s=_duration(text.removeprefix("@every ")))
    if text.startswith("@") and text not in MACROS:
        raise ValueError(f"unrecognized descriptor: {text}")
    fields = MACROS.get(text, text).split()
    if len(fields) != 5:
        raise ValueError(f"expected exactly 5 fields, found {len(fields)}: [{' '.join(fields)}]")
    minutes, hours, days, months, weekdays = (
        _values(field, *bounds) for field, bounds in zip(fields, _FIELDS, strict=True)
    )
    any_day, any_weekday = _is_wildcard(fields[2]), _is_wildcard(fields[4])
    return Schedule(minutes, hours, days, months, weekdays, any_day, any_weekday)


def _is_wildcard(field: str) -> bool:
    """Return whether an item of a valid field is `*`. With a step above 1, `*` is a plain range."""
    for part in field.split(","):
        span, _, step = part.partition("/")
        if span.startswith(_WILDCARDS) and int(step or 1) == 1:
            return True
    return False


def _duration(text: str) -> int:
    try:
        return max(int(durations.seconds(text)), 1)
    except ValueError:
        raise ValueError(f"failed to parse duration @every {text}") from None


def _values(field: str, low: int, high: int, names: dict[str, int]) -> frozenset[int]:
    found: set[int] = set()
    for part in filter(None, field.split(",")):
        found |= _range(part, low, high, names)
    return frozenset(found)


def _range(part: str, low: int, high: int, names: dict[str, int]) -> set[int]:
    span, slash, step_text = part.partition("/")
    step = _number(step_text, {}) if slash else 1
    if step == 0:
        raise ValueError(f"step of range should be a positive number: {part}")
    first, dash, last = span.partition("-")
    if first in _WILDCARDS:
        return set(range(low, high + 1, step))
    start = _number(first, names)
    end = _number(last, names) if dash else high if slash else start
    if start < low:
        raise ValueError(f"beginning of range ({start}) below minimum ({low}): {part}")
    if end > high:
        raise ValueError(f"end of range ({end}) above maximum ({high}): {part}")
    if start > end:
        raise ValueError(f"beginning of range ({start}) beyond end of range ({end}): {part}")
    return set(range(start, end + 1, step))


def _number(text: str, names: dict[str, int]) -> int:
    if text.lower() in names:
        return names[text.lower()]
    if not text.isascii() or not text.removeprefix("+").isdigit():
        raise ValueError(f"failed to parse int from {text}")
    return int(text)
