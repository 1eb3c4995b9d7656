"""Runs cases and their references, and applies the oracles."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from dataclasses import replace

from cluster.lab.operator_tests.campaigns import oracles, outdated, settings
from cluster.lab.operator_tests.campaigns.cases import EXAMPLE, Case
from cluster.lab.operator_tests.campaigns.changes import UNSCHEDULABLE
from cluster.lab.operator_tests.definition_file import (
    APPLY,
    CHILD_ROLE,
    COPY_ROLE,
    DELETE,
    INPUT_ROLE,
    RESTART,
    SET,
    Step,
)
from cluster.lab.operator_tests.good_runs import Outcome
from cluster.lab.operator_tests.plans import Plan
from cluster.lab.operator_tests.record import Record
from cluster.lab.operator_tests.request import Request, Runner
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot

PAUSE_MARGIN = 1.5


class Examiner:
    """Is used by several threads. `request` is the template for all runs.

    Most runs use a short quiet time. A patient run waits much longer after its last step, and
    raises the quiet time of later runs if the operator turns out to act on a timer.
    """

    def __init__(self, request: Request, runner: Runner) -> None:
        self._request, self._runner, self._lock = request, runner, threading.Lock()
        self._references: dict[tuple[str, ...], Outcome] = {}
        self._patient: set[tuple[str, ...]] = set()
        self.noise, self.quiet_s = oracles.Noise(), request.quiet_s

    def expect_readiness(self, *, forget: bool = False) -> None:
        """Require a ready status in later runs, and with `forget` also in the references."""
        if forget:
            self._references, self._patient = {}, set()
        self._request = replace(self._request, expects_ready=True)

    def run(
        self, steps: Sequence[Step], plan: Plan | None = None, *, is_patient: bool = False
    ) -> Outcome:
        test, quiet_s = replace(self._request.test, steps=steps), self.quiet_s
        request = replace(
            self._request, test=test, plan=plan, quiet_s=quiet_s, is_patient=is_patient
        )
        outcome = self._runner.run(request)
        if Case("", steps, plan).is_disturbed:
            return outcome
        with self._lock:
            is_slow = is_patient and outcome.longest_pause_s > self.quiet_s
            if is_slow and not outcome.snapshots[-1].churning:
                self.quiet_s = min(request.patience_s, outcome.longest_pause_s * PAUSE_MARGIN)
                self._references = {key: self._references[key] for key in self._patient}
            if quiet_s == self.quiet_s:
                self._references.setdefault(
                    _key(steps[:1]), Outcome(Record(""), {}, snapshots=outcome.snapshots[:1])
                )
        return outcome

    def reference(self, steps: Sequence[Step], *, is_patient: bool = False) -> Outcome:
        """Return a run of the steps without faults, from the cache if possible."""
        key = _key(steps)
        cached = self._references.get(key)
        if cached is not None and (key in self._patient or not is_patient):
            return cached
        outcome = self.run(steps, is_patient=is_patient)
        with self._lock:
            if cached is not None and self._references.get(key) is cached:
                self.noise.learn(cached.snapshots[-1], outcome.snapshots[-1])
            if is_patient or key not in self._patient:
                self._references[key] = outcome
            if is_patient:
                self._patient.add(key)
        return outcome

    def fresh(self, step: Step, *, is_patient: bool = False) -> Snapshot:
        """Return the result of a step on a new cluster."""
        return self.reference([step], is_patient=is_patient).snapshots[0]

    def symptoms(
        self, case: Case, run: Outcome, *, is_patient: bool = False
    ) -> Iterator[tuple[int, Symptom]]:
        """Yield each symptom with the number of the step after which it appeared."""
        last = len(run.snapshots)
        if case.plan is None:
            yield from self._first_wrong_state(case, run, is_patient)
        if symptom := oracles.malfunction(run.snapshots[-1]):
            yield last, symptom
            return
        if run.doubt or any(each.rejection for each in run.snapshots):
            return
        if case.plan is not None:
            good = self.reference(case.steps, is_patient=is_patient)
            is_comparable = len(good.snapshots) == last and not oracles.malfunction(
                good.snapshots[-1]
            )
            if is_comparable and (symptom := oracles.after_fault(case.plan, run, good, self.noise)):
                yield last, oracles.with_caveat(symptom, run.snapshots[-1], good.snapshots[-1])
            elif is_comparable and (
                symptom := outdated.after_fault(case.plan, run.snapshots, good.snapshots)
            ):
                yield last, oracles.with_caveat(symptom, run.snapshots[-1])
        failures = [
            (n, text) for n, each in enumerate(run.snapshots, 1) for text in each.failed_checks
        ]
        if is_patient:
            failures = [(number, text) for number, text in failures if number == last]
        for number, text in [*failures[:1], *((last, text) for text in run.problems)]:
            yield number, Symptom(oracles.CHECK, text.partition(": ")[0], [text], log=run.said)

    def _first_wrong_state(
        self, case: Case, run: Outcome, is_patient: bool
    ) -> Iterator[tuple[int, Symptom]]:
        """Yield at most one wrong state, because later steps inherit it."""
        for number, (step, found) in enumerate(zip(case.steps, run.snapshots, strict=False), 1):
            is_judged = number == len(case.steps) or not is_patient
            if not is_judged or found.rejection or oracles.malfunction(found):
                continue
            reference = self.fresh(EXAMPLE)
            if number == 1:
                symptom = oracles.unhealthy(found, step)
                symptom = symptom or oracles.false_readiness(self._request.test.ignore, found)
                symptom = symptom or settings.ignored(step, found, reference, self.noise)
                if symptom:
                    yield number, symptom
                continue
            inputs = [each.verb for each in case.steps[:number] if each.role == INPUT_ROLE]
            if step.verb == SET and inputs and inputs[-1] != APPLY:
                continue  # No new cluster has these inputs.
            if step.verb == APPLY:
                spec = [each for each in case.steps[:number] if each.verb == SET][-1]
                symptom = oracles.after_late_input(found, self.fresh(spec), self.noise)
            elif step.is_disturbance:
                symptom = self._after_disturbance(case.steps, run.snapshots[:number])
            elif step.verb == DELETE:
                symptom = oracles.after_deletion(found, reference)
            elif case.change and case.change.action == UNSCHEDULABLE and step != EXAMPLE:
                continue
            else:
                reference = self.fresh(step, is_patient=is_patient)
                symptom = self._after_change(step, found, reference, run.snapshots[number - 2])
            if symptom:
                yield number, oracles.with_caveat(symptom, found, reference)
                return

    def _after_change(
        self, step: Step, found: Snapshot, reference: Snapshot, before: Snapshot
    ) -> Symptom | None:
        ignore, example = self._request.test.ignore, self.fresh(EXAMPLE)
        symptom = oracles.after_change(found, reference, example, self.noise)
        if step.merge.keys() == {"metadata"} and not (found.problems or found.unready):
            return None  # Labels may be copied only to new children, as `kopf.adopt` does.
        symptom = symptom or oracles.erased_status(ignore, found, reference, before)
        if symptom or not oracles.is_workable(reference, example):
            return symptom
        symptom = oracles.stale_status(ignore, found, reference, before, self.noise)
        return symptom or outdated.after_change(found, before)

    def _after_disturbance(
        self, steps: Sequence[Step], taken: Sequence[Snapshot]
    ) -> Symptom | None:
        """Compare the last snapshot with the one before the disturbance."""
        index = len(taken) - 1
        step, previous, found = steps[index], steps[index - 1], taken[index]
        before = taken[max(n for n in range(index) if not steps[n].is_disturbance)]
        if step.role == INPUT_ROLE:
            return None
        if step.verb == RESTART and previous.role == INPUT_ROLE:
            return oracles.after_input_edit(found, taken[-2], self.noise)
        if step.role == COPY_ROLE:
            return oracles.after_copy(step, found, before, self.noise)
        if step.verb == RESTART and previous.role == CHILD_ROLE:
            return oracles.after_drift(previous, found, before, self.noise, has_restarted=True)
        if step.verb == RESTART:
            return oracles.after_restart(found, taken[-2], self._request.test.ignore)
        if len(taken) < len(steps) and steps[index + 1].role != CHILD_ROLE:
            return None  # The next step may cause the repair.
        return oracles.after_drift(step, found, before, self.noise, has_restarted=False)


def _key(steps: Sequence[Step]) -> tuple[str, ...]:
    return tuple(step.told for step in steps)
