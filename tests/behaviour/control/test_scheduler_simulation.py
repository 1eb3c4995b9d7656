"""Seeds of competing schedulers: no node is overcommitted, no pod is bound twice, none is left."""

from __future__ import annotations

from dataclasses import replace

import pytest

from cluster.lab.simulation.scheduling import run_seed
from cluster.scheduler.plugins.pod_topology_spread import PodTopologySpread
from cluster.storage.binding_conflicts import BindingConflicts, Writer

SEEDS = [1, *(pytest.param(seed, marks=pytest.mark.more) for seed in (3, 5))]


@pytest.mark.parametrize("seed", SEEDS)
def test_active_schedulers_never_overcommit_a_node_under_the_faults_of_a_seed(seed):
    """Invariant: A node is never overcommitted, however many schedulers are active.

    Implemented in `storage.binding_conflicts.BindingConflicts.charge`, `binder.Session`.

    Invariant: A pod is bound once.

    Implemented in `handlers.binding.bind`.

    Invariant: No feasible pod stays parked in the scheduling queue.

    Implemented in `queue.hints`.
    """
    report = run_seed(seed)
    assert report.violations == [], f"replay: {report.replay}"
    assert report.bindings > 20


@pytest.mark.more
def test_nodes_are_overcommitted_without_the_binding_conflict_check(monkeypatch):
    charge = BindingConflicts.charge

    async def unchecked(self, node, writer, *, fresh):
        return await charge(self, node, Writer(), fresh=fresh)

    monkeypatch.setattr(BindingConflicts, "charge", unchecked)
    found = (run_seed(seed).violations for seed in (2, 6))
    assert any("cpu requested, 4000 allocatable" in text for each in found for text in each)


@pytest.mark.more
def test_a_pod_stays_parked_if_a_hint_sees_only_the_new_labels(monkeypatch):
    helps = PodTopologySpread.helps

    def without_old_labels(self, pod, event, columns):
        if event.is_("nodes", "update"):
            event = replace(
                event, old=event.old | {"metadata": event.old["metadata"] | {"labels": {}}}
            )
        return helps(self, pod, event, columns)

    monkeypatch.setattr(PodTopologySpread, "helps", without_old_labels)
    violations = (text for seed in range(1, 9) for text in run_seed(seed).violations)
    assert any("is feasible but stays parked" in text for text in violations)
