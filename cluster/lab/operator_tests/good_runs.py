"""Builds the baseline of an operator test from its fault-free runs.

Runs with injected faults are compared with this baseline. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from cluster.lab.operator_tests.comparison import ExpectedState, State
from cluster.lab.operator_tests.definition_file import IgnoreRule
from cluster.lab.operator_tests.record import Record
from cluster.lab.operator_tests.snapshots import Snapshot


@dataclass(frozen=True)
class Outcome:
    """The outcome of one run.

    `problems` lists the expectations that were not met. `doubt` explains why the disturbance may
    have had no effect. `said` is the operator's last output. A test with an example has one
    snapshot for each step that was performed, instead of `state`.
    """

    record: Record
    state: State
    problems: Sequence[str] = ()
    doubt: str = ""
    said: str = ""
    snapshots: Sequence[Snapshot] = ()
    longest_pause_s: float = 0.0
    """The longest time for which the operator was idle before it changed an object."""
    warnings: Sequence[str] = ()


class GoodRuns:
    def __init__(self, runs: Sequence[Outcome], ignore: Sequence[IgnoreRule]) -> None:
        self._runs, self._ignore = runs, ignore
        self._expected = ExpectedState([run.state for run in runs], ignore)

    def __len__(self) -> int:
        return len(self._runs)

    def and_one(self, run: Outcome) -> GoodRuns:
        return GoodRuns([*self._runs, run], self._ignore)

    @property
    def record(self) -> Record:
        return self._runs[0].record

    @property
    def unsteady(self) -> list[str]:
        """The object fields that differ even between fault-free runs, and are therefore not
        compared.
        """
        return sorted(f"{place} {path}".rstrip() for place, path in self._expected.unsteady)

    def ended_as(self, state: State) -> bool:
        return not self._expected.compare(state)

    def differences(self, run: Outcome) -> list[str]:
        told = [difference.told for difference in self._expected.compare(run.state)]
        return [*told, *self._created_again(run)]

    def _created_again(self, run: Outcome) -> Iterator[str]:
        """Yield a message for each surviving object that was created more often than in fault-free
        runs.
        """
        for place, times in run.record.created.items():
            usual = max(good.record.created[place] for good in self._runs)
            if place in run.state and times > usual > 0:
                yield f"{place} was created {times} times, not {usual}"

    def skipped_objects(self, run: Outcome) -> list[str]:
        """Return the missing objects that fault-free runs created, and this run did not."""
        missing = (each.object for each in self._expected.compare(run.state) if not each.field)
        return [
            name for name in missing if self.record.created[name] and not run.record.created[name]
        ]

    def never_created(self, run: Outcome) -> list[str]:
        """Return a message for each temporary object that this run never created.

        A temporary object is one that every fault-free run creates and later deletes.
        """
        return [
            f"{place} was never created"
            for place in self.record.created
            if not run.record.created[place]
            and all(good.record.created[place] and place not in good.state for good in self._runs)
        ]
