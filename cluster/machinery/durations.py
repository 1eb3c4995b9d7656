"""Parses durations in the syntax of Go's `time.ParseDuration`: `1h30m`, `-1.5s`, `0`."""

from __future__ import annotations

import re

NS = 10**9
LENGTH_MAX = 100
_UNITS_NS = {"ns": 1, "us": 10**3, "µs": 10**3, "μs": 10**3, "ms": 10**6, "s": NS, "m": 60 * NS,
             "h": 3600 * NS}  # fmt: skip
_PART = re.compile(rf"(?=\.?[0-9])([0-9]*)(?:\.([0-9]*))?({'|'.join(_UNITS_NS)})")
_DURATION = re.compile(rf"[-+]?(?:0|(?:{_PART.pattern})+)")


def nanoseconds(text: str) -> int:
    """Parse a duration. Raises ValueError if it is invalid or does not fit into 64 bits."""
    if len(text) > LENGTH_MAX or not _DURATION.fullmatch(text):
        raise ValueError(f"{text[:LENGTH_MAX]!r} is not a duration such as 90s or 1m30s")
    total_ns = sum(
        int(whole + decimals) * _UNITS_NS[unit] // int(10 ** len(decimals))
        for whole, decimals, unit in _PART.findall(text)
    )
    total_ns = -total_ns if text.startswith("-") else total_ns
    if not -(2**63) <= total_ns < 2**63:
        raise ValueError(f"the duration {text} is longer than 292 years")
    return total_ns


def seconds(text: str) -> float:
    """Parse a duration into seconds. Raises ValueError."""
    return nanoseconds(text) / NS
