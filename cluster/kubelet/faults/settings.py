"""Reads numeric values from the settings of a fault injection."""

from __future__ import annotations

from actors.errors import ActorError
from actors.injection import Injection


def number(injection: Injection, name: str, low: float, high: float, default: float = 0) -> float:
    value = injection.settings.get(name)
    value = default if value is None else value
    if not isinstance(value, int | float) or not low <= value <= high:
        raise ActorError(f"{injection.fault}: {name} must be from {low:g} to {high:g}, not {value}")
    return value
