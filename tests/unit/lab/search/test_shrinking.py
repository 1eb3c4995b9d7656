"""Shrinking a list of faults to a minimal failing set."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from cluster.lab.search.shrinking import smallest


@pytest.mark.parametrize("needed", [set(), {7}, {1, 20}, {3, 4, 11, 19}])
def test_shrinking_keeps_only_the_necessary_items(needed: set[int]) -> None:
    tried = []

    def fails(some: Sequence[int]) -> bool:
        tried.append(some)
        return needed <= set(some)

    assert set(smallest(range(1, 21), fails)) == needed
    assert len(tried) < 70
