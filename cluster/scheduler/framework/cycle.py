"""The scheduling cycle: filters exclude nodes, and scores rank the rest.

The same pods, columns and tie-breaking choices always give the same decisions. This module performs
no I/O.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence
from dataclasses import replace

import numpy as np

from cluster.scheduler.columns import Columns, Hypothetical, Mask, View
from cluster.scheduler.framework.decision import Decision, Diagnosis
from cluster.scheduler.framework.evaluation import Evaluation, Evaluations, passing
from cluster.scheduler.framework.nominations import Nominations
from cluster.scheduler.framework.plugin import (
    FilterPlugin,
    Nomination,
    Only,
    Refused,
    Scope,
    Scores,
)
from cluster.scheduler.framework.profile import Profile
from cluster.scheduler.model.pod_info import PodInfo

Choose = Callable[[int], int]
"""Picks an index among a number of equally good nodes. Upstream picks at random."""


FEW = 16
"""Up to this many candidate nodes are evaluated directly, without filling the cache."""


def first(count: int) -> int:
    return 0


class Cycle:
    """Chooses nodes for pods with the plugins of one scheduling profile.

    It reads the scheduler's cache of nodes and pods, but never updates it.
    """

    def __init__(
        self,
        columns: Columns,
        profile: Profile,
        nominations: Nominations | None = None,
        choose: Choose = first,
    ) -> None:
        self.columns, self.profile, self.choose = columns, profile, choose
        self.nominations = Nominations() if nominations is None else nominations
        self._evaluations = Evaluations(columns, profile)
        self._cluster_filters = [p for p in profile.filters if p.scope is Scope.CLUSTER]

    def decide(self, pod: PodInfo) -> Decision:
        """Return the best node, or a diagnosis and the result of the PostFilter plugins."""
        feasible, evaluation, refused = self.feasible(pod)
        if refused is None and feasible.any():
            return self.select(pod, feasible, evaluation)
        diagnosis = self.diagnose(pod)
        return Decision("", 0, diagnosis, self.post_filter(pod, diagnosis))

    def select(
        self,
        pod: PodInfo,
        feasible: Mask,
        evaluation: Evaluation | None,
        more: Scores | None = None,
    ) -> Decision:
        """Pick the highest-scoring feasible node.

        At least one node must be feasible. `more` holds additional scores, which are added to those
        of the plugins.
        """
        count = int(np.count_nonzero(feasible))
        if nominated := self._nominated(pod, feasible):
            return Decision(nominated, count)
        if count == 1:
            return Decision(self.columns.names[int(feasible.argmax())], 1)
        total = self.scores(pod, feasible, evaluation)
        if more is not None:
            total += more
        best = np.flatnonzero(feasible & (total == total.max(where=feasible, initial=-1)))
        return Decision(self.columns.names[best[self.choose(len(best))]], count)

    def _nominated(self, pod: PodInfo, feasible: Mask) -> str:
        """Return the pod's nominated node if the pod now fits there, or ""."""
        node = self.nominations.node_of(pod.uid) or pod.nominated
        row = self.columns.rows.get(node) if node else None
        return node if row is not None and feasible[row] else ""

    # Filters

    def feasible(self, pod: PodInfo) -> tuple[Mask, Evaluation | None, Refused | None]:
        """Run the PreFilter and Filter plugins for a pod.

        Returns a boolean mask of the nodes that pass, the cached plugin results, and the refusal of
        a PreFilter plugin, if there is one. After a refusal, no node passes.
        """
        only, refused = self._pre_filter(pod)
        if refused is not None:
            return np.zeros(len(self.columns), np.bool_), None, refused
        if only is not None and len(only) <= FEW:
            evaluation, result = None, self._fits_on(pod, only)
        else:
            evaluation = self._evaluations.of(pod)
            result = self._fits(pod, evaluation, only)
        if len(self.nominations) and result.any():
            self._leave_room(pod, result)
        return result, evaluation, None

    def _pre_filter(self, pod: PodInfo) -> tuple[frozenset[str] | None, Refused | None]:
        """Run the PreFilter plugins, and return the candidate nodes and any refusal.

        The set of candidates is None if all nodes are candidates.
        """
        only: frozenset[str] | None = None
        for plugin in self.profile.pre_filters:
            answer = plugin.pre_filter(self.columns, pod)
            if isinstance(answer, Refused):
                return only, answer
            if isinstance(answer, Only):
                only = answer.nodes if only is None else only & answer.nodes
        return only, None

    def _fits(self, pod: PodInfo, evaluation: Evaluation, only: frozenset[str] | None) -> Mask:
        result, view = evaluation.fits, View(self.columns)
        if only is not None:
            result &= self.columns.table.mask(only)
        for plugin in self._cluster_filters if result.any() else ():
            if plugin.filters(pod, self.columns):
                result &= passing(view, pod, [plugin])
        return result

    def _fits_on(self, pod: PodInfo, only: frozenset[str]) -> Mask:
        """Run the filters on a few named nodes, bypassing the evaluation cache.

        This suits DaemonSet pods, which each target a different node and so cannot share cached
        results.
        """
        result = self.columns.table.mask(only)
        rows = np.flatnonzero(result)
        filters = [p for p in self.profile.filters if p.filters(pod, self.columns)]
        result[rows] = passing(View(self.columns, rows), pod, filters)
        return result

    def dynamic_filters(self, pod: PodInfo) -> list[FilterPlugin]:
        """Return the first filter whose result depends on other pods, and all later filters.

        The later filters have not seen the nodes that an earlier filter rejected.
        """
        filters = itertools.dropwhile(lambda p: p.scope is Scope.NODE, self.profile.filters)
        return [plugin for plugin in filters if plugin.filters(pod, self.columns)]

    def _leave_room(self, pod: PodInfo, feasible: Mask) -> None:
        """Clear the nodes in `feasible` on which the pod would take space reserved for nominated
        pods.
        """
        filters = self.dynamic_filters(pod)
        self._filter_with_nominated(pod, filters, feasible, Diagnosis(len(self.columns)))

    def _filter_with_nominated(
        self, pod: PodInfo, filters: Sequence[FilterPlugin], left: Mask, diagnosis: Diagnosis
    ) -> None:
        """Filter each node that has nominated pods, with only that node's pods added."""
        rows = self.columns.rows
        before = {n: pods for n, pods in self.nominations.before(pod).items() if n in rows}
        for plugin in filters:
            before = {node: pods for node, pods in before.items() if left[rows[node]]}
            if plugin.scope is Scope.CLUSTER:
                for node, pods in before.items():
                    with self.columns.what_if([(node, nominated) for nominated in pods]):
                        view = View(self.columns, np.array([rows[node]], np.intp))
                        self._diagnose_filter(plugin, view, pod, left, diagnosis)
            elif before:
                view = Hypothetical(self.columns, np.array([rows[n] for n in before], np.intp))
                if plugin.scope is Scope.PODS:
                    places = enumerate(before.values())
                    view.account([(place, each) for place, pods in places for each in pods], 1)
                self._diagnose_filter(plugin, view, pod, left, diagnosis)

    # Scores

    def scores(self, pod: PodInfo, feasible: Mask, evaluation: Evaluation | None = None) -> Scores:
        """Return each node's weighted score. Only the scores of feasible nodes are valid."""
        evaluation = evaluation or self._evaluations.of(pod)
        total, view = evaluation.total, View(self.columns)
        for plugin, weight in self.profile.scores:
            if not plugin.scores(pod, self.columns):
                continue
            if plugin.scope is Scope.CLUSTER:
                raw = plugin.score(view, pod, feasible)
            elif plugin.normalizes:
                raw = evaluation.raw[plugin.name]
            else:
                continue
            total += weight * plugin.normalize(raw, feasible)
        return total

    # Unschedulable pods

    def diagnose(self, pod: PodInfo) -> Diagnosis:
        """Explain why no node fits. Each node is counted under the first filter that rejects it.

        Nominated pods count as running on their nodes.
        """
        diagnosis = Diagnosis(len(self.columns), resolvable=np.zeros(len(self.columns), np.bool_))
        left = np.ones(len(self.columns), np.bool_)
        for plugin in self.profile.pre_filters:
            answer = plugin.pre_filter(self.columns, pod)
            if isinstance(answer, Refused):
                diagnosis.refusal = answer.reason
                diagnosis.plugins.add(plugin.name)
                diagnosis.resolvable = left if answer.resolvable else None
                return diagnosis
            if isinstance(answer, Only):
                excluded = left & ~self.columns.table.mask(answer.nodes)
                self._count(diagnosis, plugin.name, excluded, _excluded_by(plugin.name))
                left &= ~excluded
        filters = [each for each in self.profile.filters if each.filters(pod, self.columns)]
        self._filter_with_nominated(pod, filters, left, diagnosis)
        for filter_ in filters:
            self._diagnose_filter(filter_, View(self.columns), pod, left, diagnosis)
        return diagnosis

    def _diagnose_filter(
        self, plugin: FilterPlugin, view: View, pod: PodInfo, left: Mask, diagnosis: Diagnosis
    ) -> None:
        """Move the nodes that a filter rejects from `left` to the diagnosis."""
        rejected, final = view.none(), view.none()
        for rejection in plugin.filter(view, pod):
            nodes = rejection.nodes & left[view.rows]
            self._count(diagnosis, plugin.name, nodes, rejection.reason)
            rejected |= nodes
            if not rejection.resolvable:
                final |= nodes
        if diagnosis.resolvable is not None:
            diagnosis.resolvable[view.rows] |= rejected & ~final
        left[view.rows] &= ~rejected

    def _count(self, diagnosis: Diagnosis, plugin: str, nodes: Mask, reason: str) -> None:
        count = int(np.count_nonzero(nodes))
        if count:
            diagnosis.reasons[reason] += count
            diagnosis.plugins.add(plugin)

    def post_filter(self, pod: PodInfo, diagnosis: Diagnosis) -> Nomination | None:
        """Run the PostFilter plugins until one of them nominates a node.

        If none does, return a nomination that has no node and contains the messages of all plugins.
        """
        results = []
        for plugin in self.profile.post_filters if diagnosis.node_count else ():
            results.append(plugin.post_filter(self, pod, diagnosis))
            if results[-1].node:
                break
        if not results:
            return None
        stale_claims = tuple(claim for each in results for claim in each.stale_claims)
        if results[-1].node:
            return replace(results[-1], stale_claims=stale_claims)
        message = ", ".join(each.message for each in results if each.message)
        keeps = any(each.keeps for each in results)
        return Nomination(message=message, keeps=keeps, stale_claims=stale_claims)


def _excluded_by(name: str) -> str:
    return f"node(s) didn't satisfy plugin(s) [{name}]"
