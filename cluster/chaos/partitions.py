"""Partitions in which everybody still reaches somebody: who cannot reach whom. Pure."""

from __future__ import annotations

from collections.abc import Sequence

FEWEST = {"Bridge": 3, "Ring": 4}
"""With fewer components there is no link to cut."""


def cuts(shape: str, names: Sequence[str]) -> dict[str, list[str]]:
    return _bridge(names) if shape == "Bridge" else _ring(names)


def _bridge(names: Sequence[str]) -> dict[str, list[str]]:
    """Two halves, and one in the middle that reaches both."""
    middle = len(names) // 2
    left, right = [*names[:middle]], [*names[middle + 1 :]]
    return dict.fromkeys(left, right) | dict.fromkeys(right, left)


def _ring(names: Sequence[str]) -> dict[str, list[str]]:
    """Each reaches a majority, its nearest neighbours, and no two reach the same one."""
    count = len(names)
    near = (count // 2 + 1) // 2
    return {
        name: [names[(place + step) % count] for step in range(near + 1, count - near)]
        for place, name in enumerate(names)
    }
