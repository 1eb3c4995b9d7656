"""The scheduler's cached state after API events in any order."""

from __future__ import annotations

import pytest
from scheduling_objects import node, pod

from cluster.scheduler.cluster_state import ClusterState
from cluster.scheduler.columns import View
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins.profiles import default_profile


class Clock:
    def __init__(self):
        self.time_s = 0.0

    def now(self):
        return self.time_s

    def call_later(self, delay_s, callback, *args):
        raise AssertionError("no pod backs off here")


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def state(clock):
    found = ClusterState(clock, {"default-scheduler": default_profile()}, (1.0, 10.0))
    found.on_node("add", None, node("n0"))
    return found


def bound(made, where="n0", phase="Pending"):
    return {**made, "spec": {**made["spec"], "nodeName": where}, "status": {"phase": phase}}


def cpu(state):
    return int(View(state.columns).requested("cpu")[0])


def test_a_pod_that_waits_is_queued_and_one_of_another_scheduler_is_not(state):
    state.on_pod("add", None, pod("a"))
    state.on_pod("add", None, pod("b", schedulerName="other"))
    assert [waiting.name for waiting in state.queue.pods()] == ["a"]


def test_an_assumed_pod_counts_until_the_api_reports_its_node(state):
    made = pod("a", {"cpu": "1"})
    state.on_pod("add", None, made)
    state.assume(PodInfo.of(made), "n0")
    assert cpu(state) == 1000
    state.on_pod("update", made, {**made, "status": {"phase": "Pending"}})
    assert cpu(state) == 1000
    state.on_pod("update", made, bound(made))
    assert (cpu(state), state.assumed, len(state.queue)) == (1000, {}, 0)


def test_a_pod_nominated_during_binding_counts_once(state):
    made = pod("a", {"cpu": "1"})
    state.on_pod("add", None, made)
    state.assume(PodInfo.of(made), "n0")
    state.on_pod("update", made, {**made, "status": {"nominatedNodeName": "n0"}})
    assert (cpu(state), len(state.nominations)) == (1000, 0)


def test_a_failed_binding_frees_its_resources_once(state):
    info = PodInfo.of(pod("a", {"cpu": "1"}))
    state.assume(info, "n0")
    assert state.forget(info)
    assert not state.forget(info)
    assert cpu(state) == 0


def test_a_binding_that_the_api_confirmed_is_not_taken_back(state):
    made = pod("a", {"cpu": "1"})
    info = PodInfo.of(made)
    state.assume(info, "n0")
    state.on_pod("add", None, bound(made))
    assert not state.forget(info)
    assert cpu(state) == 1000


def test_finished_and_deleted_pods_free_their_resources(state):
    for name, phase in (("a", "Succeeded"), ("b", "Failed")):
        made = pod(name, {"cpu": "1"})
        state.on_pod("add", None, bound(made))
        state.on_pod("update", bound(made), bound(made, phase=phase))
    made = pod("c", {"cpu": "1"})
    state.on_pod("add", None, bound(made))
    state.on_pod("delete", bound(made), None)
    assert cpu(state) == 0


def test_an_unconfirmed_assumption_is_checked_with_the_api(state, clock):
    gone, there = PodInfo.of(pod("gone", {"cpu": "1"})), pod("there", {"cpu": "1"})
    state.assume(gone, "n0")
    state.assume(PodInfo.of(there), "n0")
    assert state.overdue(0.0) == []
    clock.time_s = 100.0
    assert len(state.overdue(40.0)) == 2
    state.confirm(gone.uid, gone, None)
    state.confirm("uid-there", PodInfo.of(there), bound(there))
    assert (cpu(state), state.assumed) == (1000, {})


def test_pods_on_a_recreated_node_still_count(state):
    state.on_pod("add", None, bound(pod("a", {"cpu": "1"})))
    state.on_node("delete", node("n0"), None)
    state.on_node("add", None, node("n0"))
    assert cpu(state) == 1000


def test_a_resized_pod_counts_both_allocated_and_requested_resources(state):
    made = bound(pod("a", {"cpu": "1"}))
    state.on_pod("add", None, made)
    had = {"name": "c", "resources": {"requests": {"cpu": "3"}}}
    resized = {**made, "status": {"phase": "Running", "containerStatuses": [had]}}
    state.on_pod("update", made, resized)
    assert cpu(state) == 3000


def test_a_nomination_is_read_from_the_api_and_cleared_with_it(state):
    made = pod("a")
    nominated = {**made, "status": {"nominatedNodeName": "n0"}}
    state.on_pod("add", None, nominated)
    assert state.nominations.node_of("uid-a") == "n0"
    state.on_pod("update", nominated, made)
    assert state.nominations.node_of("uid-a") == ""
