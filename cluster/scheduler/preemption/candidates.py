"""Selects the victims on each candidate node, and picks the best candidate.

This follows upstream's SelectVictimsOnNode and pickOneNode, vectorized over many nodes. This module
performs no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence

import numpy as np

from cluster.scheduler.columns import Mask, View
from cluster.scheduler.framework.decision import NO_VICTIMS
from cluster.scheduler.framework.evaluation import passing
from cluster.scheduler.framework.plugin import Candidate, CycleState, Scope
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.preemption.budgets import Budgets
from cluster.scheduler.preemption.trial import Alone, Together, Trial


class DryRun:
    """Simulates the eviction of pods that have a lower priority than `pod`.

    `reasons` counts why nodes were rejected as candidates.
    """

    def __init__(self, cycle: CycleState, pod: PodInfo, budgets: Budgets) -> None:
        self._cycle, self._pod, self._budgets = cycle, pod, budgets
        self._filters = cycle.dynamic_filters(pod)
        self._nominated = cycle.nominations.before(pod)
        self.reasons: Counter[str] = Counter()

    def run(self, nodes: Sequence[str]) -> list[Candidate]:
        """Return the preemption candidates among these nodes.

        The nodes are evaluated in one batch, unless a filter's result for one node depends on other
        nodes.
        """
        lower = {node: self._lower(node) for node in nodes}
        chosen = [node for node, pods in lower.items() if pods]
        if len(nodes) > len(chosen):
            self.reasons[NO_VICTIMS] += len(nodes) - len(chosen)
        columns = self._cycle.columns
        if not any(plugin.scope is Scope.CLUSTER for plugin in self._filters):
            return self._try(Together(columns, chosen), chosen, lower) if chosen else []
        found = []
        for node in chosen:
            found += self._try(Alone(columns, node), [node], lower)
        return found

    def anybody_lower(self, node_count: int) -> bool:
        """Whether any pod has a lower priority than the preemptor.

        If not, preemption is skipped.
        """
        present = self._cycle.columns.priorities.items()
        if any(count > 0 and priority < self._pod.priority for priority, count in present):
            return True
        if node_count:
            self.reasons[NO_VICTIMS] += node_count
        return False

    def _lower(self, node: str) -> list[PodInfo]:
        """Return a node's preemptible pods, most important first."""
        pods = self._cycle.columns.pods_on(node)
        found = [pod for pod in pods if pod.priority < self._pod.priority]
        return sorted(found, key=importance)

    def _try(
        self, trial: Trial, nodes: Sequence[str], lower: Mapping[str, list[PodInfo]]
    ) -> list[Candidate]:
        try:
            places = [*enumerate(nodes)]
            trial.take((place, pod) for place, node in places for pod in lower[node])
            trial.put(
                (place, pod) for place, node in places for pod in self._nominated.get(node, ())
            )
            fits = self._fits(trial, self._explain)
            kept = {place: lower[nodes[place]] for place in np.flatnonzero(fits).tolist()}
            return [
                self._reprieved(nodes[place], *v)
                for place, v in self._reprieve(trial, kept)
                if v[0]
            ]
        finally:
            trial.end()

    def _fits(self, trial: Trial, run_filters: Callable[[View], Mask]) -> Mask:
        """Return the nodes that fit the pod both with and without their nominated pods.

        A nominated pod may never arrive, so it cannot satisfy an affinity term.
        """
        fits = run_filters(trial.view)
        if self._nominated and isinstance(trial, Alone) and fits[0]:
            nominated = [(0, pod) for pod in self._nominated.get(trial.view.names()[0], ())]
            if nominated:
                trial.take(nominated)
                fits = run_filters(trial.view)
                trial.put(nominated)
        return fits

    def _explain(self, view: View) -> Mask:
        """Return the nodes that pass the filters, and count the others by reason."""
        left = view.all()
        for plugin in self._filters:
            rejected = view.none()
            for rejection in plugin.filter(view, self._pod):
                count = int(np.count_nonzero(rejection.nodes & left))
                if count:
                    self.reasons[rejection.reason] += count
                rejected |= rejection.nodes
            left = left & ~rejected
        return left

    def _reprieve(
        self, trial: Trial, lower: Mapping[int, list[PodInfo]]
    ) -> Iterable[tuple[int, tuple[list[PodInfo], list[PodInfo]]]]:
        """Restore as many evicted pods as possible while still leaving room for the preemptor.

        Pods whose eviction would violate a disruption budget are restored first, and otherwise the
        most important pods come first. For each node's position in the trial, yield the remaining
        victims and all pods whose eviction would violate a budget.
        """
        split = {place: self._budgets.split(pods) for place, pods in lower.items()}
        order = {place: [*violating, *fine] for place, (violating, fine) in split.items()}
        victims: dict[int, list[PodInfo]] = {place: [] for place in order}
        for number in range(max(map(len, order.values()), default=0)):
            back = [(place, pods[number]) for place, pods in order.items() if number < len(pods)]
            trial.put(back)
            fits = self._fits(trial, lambda view: passing(view, self._pod, self._filters))
            gone = [(place, pod) for place, pod in back if not fits[place]]
            trial.take(gone)
            for place, pod in gone:
                victims[place].append(pod)
        return [(place, (gone, split[place][0])) for place, gone in victims.items()]

    def _reprieved(self, node: str, victims: list[PodInfo], violating: list[PodInfo]) -> Candidate:
        violations = sum(pod in violating for pod in victims)
        return Candidate(node, tuple(sorted(victims, key=importance)), violations)


def importance(pod: PodInfo) -> tuple[int, str]:
    """Return a sort key, most important first: higher priority, then earlier start."""
    return -pod.priority, start_time(pod)


def start_time(pod: PodInfo) -> str:
    """Return the start time in RFC 3339, which sorts as text. Unstarted pods sort last."""
    return (pod.pod.get("status") or {}).get("startTime") or "9999"


def pick(candidates: Iterable[Candidate]) -> Candidate:
    """Pick the best candidate.

    The criteria are, in order: fewest budget violations, lowest priority of the highest victim,
    lowest sum of priorities, fewest victims, and latest start of the highest-priority victims.
    """
    return min(candidates, key=_cost)


def _cost(candidate: Candidate) -> tuple[int, int, int, int, tuple[int, ...]]:
    victims = candidate.victims
    if not victims:
        return candidate.violations, -(2**31), 0, 0, ()
    highest = victims[0].priority
    earliest = min(start_time(pod) for pod in victims if pod.priority == highest)
    later_first = tuple(-ord(character) for character in earliest)
    total = sum(pod.priority + 2**31 for pod in victims)
    return candidate.violations, highest, total, len(victims), later_first
