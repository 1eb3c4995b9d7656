"""Drives all runs of a test: undisturbed runs first, then one or more for each plan."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from cluster.operator_tests import plans, verdict
from cluster.operator_tests.definition_file import OperatorTest
from cluster.operator_tests.good_runs import GoodRuns, Outcome
from cluster.operator_tests.plans import Plan
from cluster.operator_tests.trial import Impossible, Trial
from cluster.operator_tests.verdict import PASSED, UNDECIDED, Report, Result

Tell = Callable[[str], None]
GOOD_RUNS = 6
FAILS_TOO = "the scenario fails now and then without any disturbance, too"


class Search:
    """Runs the plans of a test and calls `tell` with a progress line for each."""

    def __init__(self, test: OperatorTest, trial: Trial, tell: Tell) -> None:
        self._test, self._trial, self._tell = test, trial, tell

    def run(self, limit: int, only: Sequence[Plan] = ()) -> Report:
        """Run the plans in `only`, or else at most `limit` plans. Raises Impossible."""
        runs = [self._good("the good run"), self._good("the good run again")]
        self._runs = GoodRuns(runs, self._test.ignore)
        possible = plans.plans(self._runs.record, self._test.steps)
        chosen = [*only] or possible[:limit]
        self._tell(f"{len(possible)} plans are possible, {len(chosen)} are tried")
        results = []
        for number, plan in enumerate(chosen, 1):
            begun_s = time.monotonic()
            result = self._try(plan)
            results.append(result)
            took = f"({time.monotonic() - begun_s:.0f} s)"
            self._tell(f"{number}/{len(chosen)} {result.verdict:9} {plan} {took}")
        return Report(results, len(possible), self._runs.unsteady)

    def _good(self, name: str) -> Outcome:
        begun_s = time.monotonic()
        outcome = self._trial.run()
        self._tell(f"{name} ({time.monotonic() - begun_s:.0f} s)")
        if outcome.problems:
            problems = "; ".join(outcome.problems)
            raise Impossible(
                f"the scenario fails without any disturbance: {problems}\n"
                f"The operator says:\n{outcome.said}"
            )
        return outcome

    def _try(self, plan: Plan) -> Result:
        """Run the scenario with the fault that `plan` describes, repeating as needed, and return
        the result.

        Before a difference is reported, the scenario is also run again without faults, in case its
        outcome varies anyway.
        """
        outcomes: list[Outcome] = []
        while True:
            result = verdict.agreed([verdict.judge(plan, self._runs, each) for each in outcomes])
            if result is None:
                outcomes.append(self._trial.run(plan, self._runs.ended_as))
            elif (
                result.verdict == PASSED
                or len(self._runs) == GOOD_RUNS
                or all(each.doubt and not each.problems for each in outcomes)
            ):
                return result
            else:
                good = self._trial.run()
                if good.problems:
                    return replace(result, verdict=UNDECIDED, told=[*result.told, FAILS_TOO])
                self._runs = self._runs.and_one(good)
