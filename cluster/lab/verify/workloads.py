"""Runs all workload checks on every revision."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from cluster.lab.verify import daemonsets, losses, replicas
from cluster.lab.verify.budgets import Budgets
from cluster.lab.verify.history import Change, History
from cluster.lab.verify.jobs import Jobs
from cluster.lab.verify.ownership import Ownership
from cluster.lab.verify.placement import Placement
from cluster.lab.verify.statefulsets import StatefulSets

Check = Callable[[Change, History], Iterator[str]]


class Workloads:
    """Combines all workload checks.

    `removed` holds the keys of the objects that users have deleted.
    """

    def __init__(self, history: History, removed: set[str] | None = None) -> None:
        self.history = history
        self.jobs, self.ownership = Jobs(), Ownership(removed)
        self._checks: list[Check] = [
            replicas.check,
            daemonsets.check,
            StatefulSets().check,
            self.jobs.check,
            Budgets().check,
            self.ownership.check,
            Placement().check,
        ]

    def check(self, change: Change) -> Iterator[str]:
        """Yield the violations in a change that the history has just applied."""
        for check in self._checks:
            yield from check(change, self.history)
        losses.note(change, self.history)
        losses.note_proportional_scaling(change, self.history)
