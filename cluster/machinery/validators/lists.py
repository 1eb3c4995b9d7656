"""Validates the length and uniqueness of lists. The items of an oversized list are skipped."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from cluster.machinery.validators.field import ErrorList

Item = TypeVar("Item")


def within(
    found: Sequence[Item] | None, most: int, path: str, errors: ErrorList
) -> Iterator[tuple[str, Item]]:
    """Yield each item of a list with its field path.

    If the list has more than `most` items, report an error and yield nothing.
    """
    if found and len(found) > most:
        errors.too_many(path, len(found), most)
        return
    for at, item in enumerate(found or ()):
        yield f"{path}[{at}]", item


def distinct(
    found: Sequence[Item] | None,
    most: int,
    path: str,
    errors: ErrorList,
    key: Callable[[Item], Hashable] = lambda item: str(item),
    shown: Callable[[Item], Any] | None = None,
) -> Iterator[tuple[str, Item]]:
    """Yield a list's items like `within`, and report each item whose `key` is a duplicate."""
    seen: set[Hashable] = set()
    for own, item in within(found, most, path, errors):
        yield own, item
        if key(item) in seen:
            errors.duplicate(own, (shown or key)(item))
        seen.add(key(item))


def with_repeats(values: Iterable[Item]) -> Iterator[tuple[int, Item, bool]]:
    """Yield each value's index, the value, and whether an earlier value equals it."""
    seen: set[Item] = set()
    for at, value in enumerate(values):
        yield at, value, value in seen
        seen.add(value)


def name_of(item: dict[str, Any]) -> str:
    """Return an item's name, which is the key of most lists."""
    return item.get("name") or ""
