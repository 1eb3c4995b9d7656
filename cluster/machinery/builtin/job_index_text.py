"""Parses a Job's index lists, such as `1,3-5,7`."""

from __future__ import annotations

from collections.abc import Iterator

_MAX_DIGITS = 18


def count(text: str, completions: int) -> int:
    """Return the number of indexes. Raises ValueError if they are unordered or out of range."""
    total, last = 0, None
    for low, high in intervals(text, completions):
        if last is not None and last >= low:
            raise ValueError(f"non-increasing order, previous: {last}, current: {low}")
        total += high - low + 1
        last = high
    return total


def intervals(text: str, completions: int) -> Iterator[tuple[int, int]]:
    """Yield the first and last index of each interval."""
    for part in text.split(",") if text else ():
        bounds = part.split("-")
        if len(bounds) > 2:
            raise ValueError(f'the fragment "{part}" violates the requirement that an index '
                             "interval can have at most two parts separated by '-'")  # fmt: skip
        numbers = [_index(bound, completions) for bound in bounds]
        if len(numbers) > 1 and numbers[0] >= numbers[1]:
            detail = f"non-increasing order, previous: {numbers[0]}, current: {numbers[1]}"
            raise ValueError(detail)
        yield numbers[0], numbers[-1]


def _index(text: str, completions: int) -> int:
    if not (text.isascii() and text.isdigit()) or len(text) > _MAX_DIGITS:
        raise ValueError(f'cannot convert string to integer for index: "{text}"')
    if int(text) >= completions:
        raise ValueError(f'too large index: "{text}"')
    return int(text)


def first_common(one: str, other: str, completions: int) -> int | None:
    """Return the first index that is in both lists. Returns None if either list is invalid."""
    try:
        left, right = list(intervals(one, completions)), list(intervals(other, completions))
    except ValueError:
        return None
    pairs = ((max(a, c), min(b, d)) for a, b in left for c, d in right)
    return next((low for low, high in pairs if low <= high), None)
