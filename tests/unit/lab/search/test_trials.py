"""A search finds, shrinks and confirms a failure within its budget."""

from __future__ import annotations

import itertools
from collections.abc import Sequence

from cluster.lab.search.trials import SHRINK, Budget, Finding, Search, Stopped

CASES = [[1, 2], [3, 4, 5, 6]]


def trial(steps: Sequence[int], _phase: str) -> list[str]:
    return ["loss"] * ({3, 6} <= {*steps}) + ["outage"] * (5 in steps)


def test_shrinking_does_not_drift_to_another_failure() -> None:
    assert Search(trial, Budget(float)).run(CASES, 3) == Finding([3, 6], "loss", True, 3, 3)


def test_a_finding_is_confirmed_even_if_no_budget_is_left_to_shrink_it() -> None:
    finding = Search(trial, Budget(float, trials=2)).run(CASES, 2)
    assert finding == Finding(CASES[1], "loss", False, 2, 2)


def test_an_endless_search_stops_at_its_deadline() -> None:
    budget = Budget(itertools.count().__next__, seconds=5)
    assert Search(trial, budget).run(itertools.repeat([1]), 3) is None


def test_a_case_that_failed_only_by_chance_while_shrinking_is_discarded() -> None:
    search = Search(
        lambda s, phase: ["loss"] if phase == SHRINK else trial(s, phase), Budget(float)
    )
    assert search.run(CASES, 2) == Finding(CASES[1], "loss", False, 2, 2)


def test_a_stopped_search_keeps_its_finding() -> None:
    def interrupted(steps: Sequence[int], phase: str) -> list[str]:
        if phase != "search":
            raise Stopped
        return trial(steps, phase)

    assert Search(interrupted, Budget(float)).run(CASES, 3) == Finding(CASES[1], "loss")
