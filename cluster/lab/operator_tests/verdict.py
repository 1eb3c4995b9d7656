"""Gives the verdict on an operator test run with faults, by comparing it with fault-free runs.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from cluster.lab.operator_tests.good_runs import GoodRuns, Outcome
from cluster.lab.operator_tests.plans import PATTERNS, Miss, Plan
from cluster.lab.operator_tests.result_types import (
    PlanRecord,
)

PASSED, FOUND, UNDECIDED = "Passed", "Found", "Undecided"
RUNS = 3
_LEAK = "exists only if the operator sees every step: it is a leak, unless the final spec needs it"


@dataclass(frozen=True)
class Result:
    """The verdict for one injected fault. `told` lists the differences from fault-free runs."""

    plan: Plan
    verdict: str
    told: Sequence[str] = ()

    def row(self) -> PlanRecord:
        return {
            "plan": str(self.plan), "pattern": PATTERNS[type(self.plan)],
            "description": self.plan.told, "verdict": self.verdict, "differences": [*self.told],
        }  # fmt: skip


def judge(plan: Plan, good: GoodRuns, outcome: Outcome) -> Result:
    """Return the verdict on one run with an injected fault, by comparing it with fault-free
    runs.
    """
    if outcome.doubt:
        reason = f"the disturbance had no observed effect: {outcome.doubt}"
        return Result(plan, UNDECIDED, [reason, *outcome.problems])
    told = [*outcome.problems, *good.differences(outcome)]
    if not isinstance(plan, Miss):
        told += good.never_created(outcome)
    elif plan.first < plan.last and not outcome.problems:
        told += [f"{name} {_LEAK}" for name in good.skipped_objects(outcome)]
    return Result(plan, FOUND if told else PASSED, told)


def agreed(runs: Sequence[Result]) -> Result | None:
    """Combine the results of repeated runs of one test plan, or return None if more are needed.

    A plan passes if its first run passes. Any other verdict must occur twice.
    """
    verdicts = [run.verdict for run in runs]
    if verdicts[:1] == [PASSED]:
        return runs[0]
    if runs and verdicts[-1] != PASSED and verdicts.count(verdicts[-1]) == 2:
        return runs[-1]
    if len(runs) < RUNS:
        return None
    told = dict.fromkeys(text for run in runs for text in run.told)
    return Result(runs[-1].plan, UNDECIDED, [*told, "it was different each time"])
