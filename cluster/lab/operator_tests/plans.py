"""Derives disturbances that could break an operator from the record of an undisturbed run.

The patterns come from Sieve (Sun et al., OSDI 2022): the operator crashes between two writes, sees
stale state after a restart, or misses intermediate states. This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, pairwise, zip_longest

from cluster.lab.operator_tests.definition_file import WAIT, Step
from cluster.lab.operator_tests.record import READS, Record, Write

TOGETHER_S = 1.0
"""Consecutive writes within this interval are assumed to belong to one reconciliation."""


@dataclass(frozen=True)
class Stop:
    """A plan in which the operator is killed right after a write, and then restarted."""

    verb: str
    resource: str
    number: int

    def __str__(self) -> str:
        return f"stop:{self.verb}:{self.resource}:{self.number}"

    @property
    def told(self) -> str:
        what = f"{self.verb} of {self.resource}"
        return f"the operator is killed after its {what} number {self.number}, and started again"


@dataclass(frozen=True)
class Old:
    """A plan in which the operator restarts after step `after` and sees stale state.

    The stale state is from just before or after step `view`.
    """

    moment: str
    view: int
    after: int

    def __str__(self) -> str:
        return f"old:{self.moment}-{self.view}:{self.after}"

    @property
    def told(self) -> str:
        when = "before" if self.moment == "before" else "right after"
        return (
            f"the operator is started again when step {self.after} is done, "
            f"and for a while sees the state from {when} step {self.view}"
        )


@dataclass(frozen=True)
class Miss:
    """A plan in which the operator misses the events of steps `first` to `last`, and then
    relists.
    """

    first: int
    last: int

    def __str__(self) -> str:
        return f"miss:{self.first}-{self.last}"

    @property
    def told(self) -> str:
        steps = f"step {self.first}"
        if self.last != self.first:
            steps = f"steps {self.first} to {self.last}"
        return f"the operator misses the events of {steps}, and then sees only the resulting state"


@dataclass(frozen=True)
class Fail:
    """A plan in which the API server rejects one write."""

    code: int
    verb: str
    resource: str
    number: int

    def __str__(self) -> str:
        return f"fail:{self.code}:{self.verb}:{self.resource}:{self.number}"

    @property
    def told(self) -> str:
        what = f"{self.verb} of {self.resource} number {self.number}"
        return f"the operator's {what} fails once with status {self.code}"


class FailRead(Fail):
    """A plan in which the API server rejects one read of an object that exists."""


Plan = Stop | Old | Miss | Fail
PATTERNS = {
    Stop: "intermediate state",
    Old: "stale state",
    Miss: "unobserved state",
    Fail: "failed write",
    FailRead: "failed read",
}
_FORMS = (
    re.compile(r"stop:([a-z]+):([a-z0-9./-]+):([1-9][0-9]*)"),
    re.compile(r"old:(before|after)-([1-9][0-9]*):([1-9][0-9]*)"),
    re.compile(r"miss:([1-9][0-9]*)-([1-9][0-9]*)"),
    re.compile(r"fail:(409|500):([a-z]+):([a-z0-9./-]+):([1-9][0-9]*)"),
)


def parse(text: str, steps: Sequence[Step]) -> Plan:
    """Parse a plan from its string form. Raises ValueError."""
    stop, old, miss, fail = (form.fullmatch(text) for form in _FORMS)
    if fail and (fail[1], fail[2]) == ("500", "get"):
        return FailRead(500, "get", fail[3], int(fail[4]))
    if fail and fail[2] not in READS:
        return Fail(int(fail[1]), fail[2], fail[3], int(fail[4]))
    if stop:
        return Stop(stop[1], stop[2], int(stop[3]))
    if old and int(old[2]) <= int(old[3]) <= len(steps):
        return Old(old[1], int(old[2]), int(old[3]))
    if miss and int(miss[1]) <= int(miss[2]) <= len(steps):
        return Miss(int(miss[1]), int(miss[2]))
    raise ValueError(f"no plan {text!r} for this file; a run without --plan prints the names")


def plans(record: Record, steps: Sequence[Step]) -> list[Plan]:
    """Return all plans, interleaving the patterns and putting the most promising plans first."""
    ranked = (_stops(record.writes), _failures(record.writes), _old(record, steps), _missed(steps))
    reads = [FailRead(500, "get", resource, number) for resource, number in record.children.reads]
    mixed = chain.from_iterable(zip_longest(*ranked, reads))
    return [plan for plan in mixed if plan is not None]


def _stops(writes: Sequence[Write]) -> list[Plan]:
    """Return test plans that each kill the operator after one of its writes, except the last.

    Plans for the earliest writes of each verb and resource come first.
    """
    changing = [write for write in writes if write.changes]
    found = []
    for write, following in pairwise(changing):
        together = following.at_s - write.at_s < TOGETHER_S
        plan = Stop(write.verb, write.resource, write.number)
        found.append((write.number, not together, plan))
    return [plan for *_, plan in sorted(found, key=lambda each: each[:2])]


def _failures(writes: Sequence[Write]) -> list[Plan]:
    """Return plans that each fail one write. Only an update is sure to be able to conflict."""
    return [
        Fail(code, write.verb, write.resource, write.number)
        for write in sorted(writes, key=lambda write: write.number)
        for code in ((409, 500) if write.verb == "update" else (500,))
        if write.changes
    ]


def _changes(steps: Sequence[Step]) -> list[tuple[int, Step]]:
    return [(number, step) for number, step in enumerate(steps, 1) if step.verb != WAIT]


def _old(record: Record, steps: Sequence[Step]) -> list[Plan]:
    """Return test plans that restart the operator and then serve it stale objects.

    There are no such plans if the operator makes only consistent list requests.
    """
    if not record.old_lists:
        return []
    changes = [number for number, _ in _changes(steps)]
    found = [
        (after_at - view_at, after, Old(moment, view, after))
        for after_at, after in enumerate(changes)
        for view_at, view in enumerate(changes[: after_at + 1])
        for moment in ("before", "after")
    ]
    return [plan for *_, plan in sorted(found, key=lambda each: each[:2])]


def _missed(steps: Sequence[Step]) -> list[Plan]:
    """Return test plans in which the operator misses watch events.

    Plans that hide a deletion, or a change that is later reverted or repeated, come first.
    """
    changes = _changes(steps)
    single = [(step.verb != "delete", Miss(number, number)) for number, step in changes]
    pairs = [
        (False, Miss(first, last))
        for (first, one), (last, other) in pairwise(changes)
        if (one.verb, other.verb) != ("apply", "apply")
    ]
    return [plan for _, plan in sorted([*single, *pairs], key=lambda each: each[0])]
