"""Helpers that fill in defaults."""

from __future__ import annotations

from typing import Any

Object = dict[str, Any]


def default(obj: Object, name: str, value: Any) -> None:
    """Default a pointer or string field. Null and "" count as unset; 0 and false do not."""
    if obj.get(name) in (None, ""):
        obj[name] = value


def default_unset(obj: Object, name: str, value: Any) -> None:
    """Default a pointer to a string. An explicit "" is kept, so that validation rejects it."""
    if obj.get(name) is None:
        obj[name] = value


def default_zero(obj: Object, name: str, value: Any) -> None:
    """Default a non-pointer number, for which 0 also counts as unset."""
    if not obj.get(name):
        obj[name] = value


def part(obj: Object, name: str) -> Object:
    """Return the map `name`, and create it if it is missing."""
    found = obj.get(name)
    if found is None:
        found = obj[name] = {}
    below: Object = found
    return below


def items(obj: Object, name: str) -> list[Object]:
    """Return the list `name`, or an empty list."""
    return obj.get(name) or []
