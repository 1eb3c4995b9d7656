"""Moves parts of a result to the time axis of another run. This module does no I/O."""

from __future__ import annotations

from typing import Any


def shifted(value: Any, later_s: float, key: str = "") -> Any:
    """Return a copy of `value` in which each point in time is `later_s` later."""
    if key in ("atSeconds", "afterSeconds", "untilSeconds", "invokedSeconds", "returnedSeconds"):
        return round(value + later_s, 6)
    if key == "healthy":
        return [[start_s + later_s, end_s + later_s] for start_s, end_s in value]
    if key == "inForce":
        return {name: shifted(periods, later_s, "healthy") for name, periods in value.items()}
    if key == "slowestMilliseconds":
        return [[second + later_s, took_ms] for second, took_ms in value]
    if key == "timeline" and value:
        return [dict.fromkeys(value[0], 0)] * round(later_s) + value
    if isinstance(value, dict):
        return {name: shifted(each, later_s, name) for name, each in value.items()}
    return [shifted(each, later_s) for each in value] if isinstance(value, list) else value
