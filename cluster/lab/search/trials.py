"""Runs costly, nondeterministic trials within a budget, to find a small case that fails reliably.

A case is a sequence of steps. This module does no I/O.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Generic, TypeVar

from cluster.lab.search.shrinking import smallest

T = TypeVar("T")
SEARCH, SHRINK, CONFIRM = "search", "shrink", "confirm"


class Stopped(Exception):
    """Aborts a phase of the search. A trial may raise it, for example after Ctrl-C."""


class Budget:
    """Limits the trials for searching and shrinking. A trial that has begun may finish."""

    def __init__(
        self, now: Callable[[], float], seconds: float = math.inf, trials: float = math.inf
    ) -> None:
        self._now, self._deadline_s, self._trials = now, now() + seconds, trials

    def spend(self) -> None:
        """Account for one trial. Raises Stopped if the budget is used up."""
        if self._trials < 1 or self._now() >= self._deadline_s:
            raise Stopped
        self._trials -= 1


@dataclass(frozen=True)
class Finding(Generic[T]):
    steps: Sequence[T]
    failure: str
    is_minimal: bool = False
    """Whether the removal of each step was tried."""
    reproduced: int = 0
    repeats: int = 0
    """The number of confirming trials. The trials that selected the case would bias the rate."""


class Search(Generic[T]):
    """Searches with `trial`, which gets a case and the name of the phase.

    `trial` returns the kinds of failure that it observed, the most important first. Shrinking
    preserves that kind, so that it does not drift to an unrelated failure.
    """

    def __init__(self, trial: Callable[[Sequence[T], str], Sequence[str]], budget: Budget) -> None:
        self._trial, self._budget = trial, budget

    def run(self, cases: Iterable[Sequence[T]], repeats: int) -> Finding[T] | None:
        """Find, shrink and confirm a failure."""
        original = self.find(cases)
        return None if original is None else self.examine(original, repeats)

    def examine(self, original: Finding[T], repeats: int) -> Finding[T]:
        """Shrink and confirm a failure. If the shrunk case never fails again, undo that."""
        shrunk = self.confirm(self.shrink(original), repeats)
        if shrunk.reproduced or not shrunk.repeats or len(shrunk.steps) == len(original.steps):
            return shrunk
        return max(shrunk, self.confirm(original, repeats), key=lambda each: each.reproduced)

    def find(self, cases: Iterable[Sequence[T]]) -> Finding[T] | None:
        with contextlib.suppress(Stopped):
            for steps in cases:
                self._budget.spend()
                if failures := self._trial(steps, SEARCH):
                    return Finding(steps, failures[0])
        return None

    def shrink(self, finding: Finding[T]) -> Finding[T]:
        """Remove the steps that the failure does not need, as far as the budget allows."""
        best, passed = finding, list[Sequence[T]]()

        def fails(steps: Sequence[T]) -> bool:
            nonlocal best
            if steps in passed:
                return False
            self._budget.spend()
            if finding.failure not in self._trial(steps, SHRINK):
                passed.append(steps)
                return False
            best = Finding(steps, finding.failure)
            return True

        try:
            return Finding(smallest(finding.steps, fails), finding.failure, is_minimal=True)
        except Stopped:
            return best

    def confirm(self, finding: Finding[T], repeats: int) -> Finding[T]:
        """Count how often the failure recurs. These trials are outside the budget."""
        outcomes: list[bool] = []
        with contextlib.suppress(Stopped):
            while len(outcomes) < repeats:
                outcomes.append(finding.failure in self._trial(finding.steps, CONFIRM))
        return replace(finding, reproduced=sum(outcomes), repeats=len(outcomes))
