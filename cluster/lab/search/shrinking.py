"""Reduces the steps of a failed test to a minimal subset that still causes the failure.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

T = TypeVar("T")


def smallest(items: Sequence[T], fails: Callable[[Sequence[T]], bool]) -> list[T]:
    """Return a minimal subset of `items` for which `fails` is true.

    Removing any single item from the result makes it pass. Larger chunks are removed first, as in
    delta debugging (Zeller and Hildebrandt, 2002).
    """
    kept, size = [*items], len(items)
    while size:
        fewer = _without_parts(kept, size, fails)
        if size > 1 or len(fewer) == len(kept):
            size //= 2
        kept = fewer
    return kept


def _without_parts(items: list[T], size: int, fails: Callable[[Sequence[T]], bool]) -> list[T]:
    """Remove each chunk of this size that the failure does not depend on."""
    start = 0
    while start < len(items):
        fewer = items[:start] + items[start + size :]
        if fails(fewer):
            items = fewer
        else:
            start += size
    return items
