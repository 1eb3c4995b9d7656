"""Parses Chaos Mesh's durations, rates and sizes. Error messages include the field path `at`.

This module does no I/O.
"""

from __future__ import annotations

import re
from typing import NoReturn

from cluster.lab.chaos.spec import fault_settings
from cluster.machinery.cel.errors import EvaluationError
from cluster.machinery.config_files import FieldError

_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4, "p": 5}


def reject(at: str, problem: str) -> NoReturn:
    raise FieldError(at, f"{at}: {problem}")


def seconds(text: str, at: str, *, signed: bool = False) -> float:
    try:
        found = fault_settings.seconds(text)
    except EvaluationError:
        reject(at, f"expected a duration such as 30s or 1h30m, found {text!r}")
    if found < 0 and not signed:
        reject(at, f"must not be negative, found {text!r}")
    return found


def period(text: str | None, at: str) -> float | None:
    """Parse an optional duration that must be positive."""
    found = seconds(text, at) if text else None
    if found == 0:
        reject(at, "must be positive")
    return found


def duration(length_s: float) -> str:
    return f"{length_s:.6f}".rstrip("0").rstrip(".") + "s"


def bytes_per_second(text: str, at: str) -> str:
    """Convert a rate in the units of `tc`, where `bps` means bytes per second."""
    match = re.fullmatch(r"([0-9]{1,15}) *([kmgt]?)(bit|bps)", text.strip().lower())
    if not match or not int(match[1]):
        reject(at, f"expected a rate such as 1mbps (bytes) or 8mbit, found {text!r}")
    amount = int(match[1]) * 1000 ** _POWERS[match[2]]
    return str(max(1, amount // 8) if match[3] == "bit" else amount)


def size(text: str, at: str) -> str:
    """Convert a size such as 256MB or 1GiB to bytes. A percentage is returned unchanged."""
    if re.fullmatch(r"[0-9]+%", text):
        return text
    match = re.fullmatch(r"([0-9]{1,18}(?:\.[0-9]+)?) ?(?:([kmgtp])(i?))?b?", text.lower())
    if not match:
        reject(at, f"expected a size such as 256MB, 1GiB or 50%, found {text!r}")
    return str(int(float(match[1]) * (1024 if match[3] else 1000) ** _POWERS[match[2] or ""]))
