"""Replays the scenarios whose results were recorded from kube-controller-manager 1.36."""

from __future__ import annotations

import multiprocessing
from concurrent.futures import ProcessPoolExecutor

import pytest
from fuzz.controllers import plane, recordings, scenarios
from fuzz.controllers.scenarios import scripted

RECORDED = recordings.load()
_DEFAULT = {
    *scripted.SCENARIOS,
    *("replicaset-2", "statefulset-2", "cronjob-2", "mirroring-2", "attachment-1"),
    *("ephemeral-1", "node-1", "quota-1", "devices-1", "ownership-2", "hints-1"),
    *("mirroring-15", "ipam-1", "expansion-1", "attributes-4", "devicetaints-4", "references-1"),
}
"""The scripted scenarios, and seeded scenarios for the remaining controllers."""
_RACE = "ownership-14"
"""Both owners of an object are deleted at once. Upstream's concurrent workers, too, remove the
reference to the first owner only if they check the object before they delete the second."""


@pytest.fixture(scope="module")
def simulate():
    """Replay in a process with a fixed hash seed, because the order of sets decides races."""
    with (
        pytest.MonkeyPatch.context() as patch,
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool,
    ):
        patch.setenv("PYTHONHASHSEED", "0")
        yield lambda name, seed=0: pool.submit(plane.simulate, name, seed).result()


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=() if name in _DEFAULT else pytest.mark.more)
        for name in RECORDED
        if name != _RACE
    ],
)
def test_the_controllers_settle_as_upstream_does(simulate, name):
    difference = recordings.first_difference(simulate(name), RECORDED[name])
    assert not difference, f"{difference}\nreplay: scripts/fuzz controllers --replay {name}"


@pytest.mark.more
def test_a_race_between_the_collectors_workers_can_end_as_upstreams_did(simulate):
    assert any(simulate(_RACE, seed) == RECORDED[_RACE] for seed in range(10))


@pytest.mark.more
def test_a_foreground_deletion_reaches_indirect_dependents_with_any_timing(simulate):
    name = "ownership-15"
    assert [seed for seed in range(10) if simulate(name, seed) != RECORDED[name]] == []


def test_every_family_and_default_scenario_is_recorded():
    assert scenarios.FAMILIES.keys() <= set(map(scenarios.family_of, RECORDED))
    assert RECORDED.keys() >= _DEFAULT


def test_a_recreate_rollout_starts_its_progress_deadline_despite_a_conflict(simulate):
    recreation = next(step for step in simulate("deployment-7") if "revision=2" in step)
    assert "Progressing=True/ReplicaSetUpdated" in recreation
