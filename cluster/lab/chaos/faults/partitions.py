"""Computes the links to cut for each shape of a partition. This module does no I/O."""

from __future__ import annotations

from collections.abc import Sequence

SIZE_MIN = {"Halves": 2, "Bridge": 3, "Ring": 4}
"""The minimum number of members. With fewer, there is no link to cut."""


def cuts(shape: str, names: Sequence[str]) -> dict[str, list[str]]:
    """Return the members that each member cannot reach."""
    if shape == "Ring":
        return _ring(names)
    middle = len(names) // 2
    left, right = [*names[:middle]], [*names[middle + (shape == "Bridge") :]]
    return dict.fromkeys(left, right) | dict.fromkeys(right, left)


def _ring(names: Sequence[str]) -> dict[str, list[str]]:
    """Let each member reach only its nearest neighbours, so that each sees another majority."""
    count = len(names)
    near = (count // 2 + 1) // 2
    return {
        name: [names[(place + step) % count] for step in range(near + 1, count - near)]
        for place, name in enumerate(names)
    }
