"""Computes the links to cut for partial partitions, which isolate no component. Pure."""

from __future__ import annotations

from collections.abc import Sequence

FEWEST = {"Bridge": 3, "Ring": 4}
"""Minimum number of components. With fewer, there is no link to cut."""


def cuts(shape: str, names: Sequence[str]) -> dict[str, list[str]]:
    return _bridge(names) if shape == "Bridge" else _ring(names)


def _bridge(names: Sequence[str]) -> dict[str, list[str]]:
    """Separate two halves, leaving one component in the middle that reaches both."""
    middle = len(names) // 2
    left, right = [*names[:middle]], [*names[middle + 1 :]]
    return dict.fromkeys(left, right) | dict.fromkeys(right, left)


def _ring(names: Sequence[str]) -> dict[str, list[str]]:
    """Let each component reach only its nearest neighbours, a different majority for each."""
    count = len(names)
    near = (count // 2 + 1) // 2
    return {
        name: [names[(place + step) % count] for step in range(near + 1, count - near)]
        for place, name in enumerate(names)
    }
