"""The search for the highest load that passes."""

from __future__ import annotations

import pytest

from cluster.lab.search import limits


def search(limit: float, *, whole: bool = False, disturbed: int = -1) -> limits.Trials:
    trials, load = [], 10
    while load is not None:
        trials.append((load, load <= limit and len(trials) != disturbed))
        load = limits.next_load(trials, 1000, whole=whole)
    return trials


@pytest.mark.parametrize("limit", [1.5, 9.9, 10, 37, 999])
def test_the_limit_is_bracketed_even_if_one_trial_fails_by_chance(limit: float) -> None:
    for disturbed in range(-1, 10):
        low, high = limits.bounds(search(limit, disturbed=disturbed))
        assert low <= limit < high <= 1.1 * low


def test_the_search_stops_at_adjacent_counts_and_at_both_ends() -> None:
    assert limits.bounds(search(3, whole=True)) == (3, 4)
    assert limits.bounds(search(0, whole=True)) == (None, 1)
    assert limits.bounds(search(0)) == (None, 0.625)
    assert limits.bounds(search(5000)) == (1000, None)
