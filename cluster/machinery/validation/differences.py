"""Describes the differences between two objects, for errors about immutable fields."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

from cluster.machinery.validation.field import shown

MAX_SHOWN = 10
MAX_CHARACTERS = 200


def told(old: Any, new: Any, path: str) -> str:
    """Format the first differences as the hunks of a diff."""
    return "".join(
        f"@@ {place} @@\n-{_short(before)}\n+{_short(after)}\n"
        for place, before, after in islice(_places(old, new, path), MAX_SHOWN)
    )


def _short(value: Any) -> str:
    text = shown(value)
    return text if len(text) <= MAX_CHARACTERS else f"{text[:MAX_CHARACTERS]}..."


def _places(old: Any, new: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    if old == new or (old in (None, []) and new in (None, [])):
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in sorted(old.keys() | new.keys()):
            yield from _places(old.get(name), new.get(name), f"{path}.{name}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for at, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _places(before, after, f"{path}[{at}]")
    else:
        yield path, old, new
