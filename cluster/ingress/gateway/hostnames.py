"""Intersects the host names of a listener and a route. Pure."""

from __future__ import annotations

from collections.abc import Sequence


def common(listener: str, route: Sequence[str]) -> list[str]:
    """Return the common host names, or an empty list if there are none. "" matches any host."""
    found = (_both(listener.lower(), each.lower()) for each in route or [""])
    return list(dict.fromkeys(each for each in found if each is not None))


def _both(one: str, other: str) -> str | None:
    """Return the more specific of two names if the other covers it, or None."""
    if _is_within(other, one):
        return other
    return one if _is_within(one, other) else None


def _is_within(name: str, wider: str) -> bool:
    if not wider or name == wider:
        return True
    return wider.startswith("*.") and name.removeprefix("*").endswith(wider[1:])
