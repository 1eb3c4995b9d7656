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


def test_an_assumed_pod_counts_until_the_api_tells_where_it_is(state):
    made = pod("a", {"cpu": "1"})
    state.on_pod("add", None, made)
    state.assume(PodInfo.of(made), "n0")
    assert cpu(state) == 1000
    state.on_pod("update", made, {**made, "status": {"phase": "Pending"}})
    assert cpu(state) == 1000
    state.on_pod("update", made, bound(made))
    assert (cpu(state), state.assumed, len(state.queue)) == (1000, {}, 0)


def test_a_pod_that_tells_its_node_while_it_is_bound_counts_once(state):
    made = pod("a", {"cpu": "1"})
    state.on_pod("add", None, made)
    state.assume(PodInfo.of(made), "n0")
    state.on_pod("update", made, {**made, "status": {"nominatedNodeName": "n0"}})
    assert (cpu(state), len(state.nominations)) == (1000, 0)


def test_a_binding_that_failed_gives_the_room_back_once(state):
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


def test_pods_that_end_or_go_free_their_room(state):
    for name, phase in (("a", "Succeeded"), ("b", "Failed")):
        made = pod(name, {"cpu": "1"})
        state.on_pod("add", None, bound(made))
        state.on_pod("update", bound(made), bound(made, phase=phase))
    made = pod("c", {"cpu": "1"})
    state.on_pod("add", None, bound(made))
    state.on_pod("delete", bound(made), None)
    assert cpu(state) == 0


def test_an_assumption_that_the_api_is_silent_about_is_asked_about(state, clock):
    gone, there = PodInfo.of(pod("gone", {"cpu": "1"})), pod("there", {"cpu": "1"})
    state.assume(gone, "n0")
    state.assume(PodInfo.of(there), "n0")
    assert state.overdue(0.0) == []
    clock.time_s = 100.0
    assert len(state.overdue(40.0)) == 2
    state.confirm(gone.uid, gone, None)
    state.confirm("uid-there", PodInfo.of(there), bound(there))
    assert (cpu(state), state.assumed) == (1000, {})


def test_pods_on_a_node_that_comes_again_still_count(state):
    state.on_pod("add", None, bound(pod("a", {"cpu": "1"})))
    state.on_node("delete", node("n0"), None)
    state.on_node("add", None, node("n0"))
    assert cpu(state) == 1000


def test_a_pod_that_is_resized_counts_what_it_has_and_what_it_asks_for(state):
    made = bound(pod("a", {"cpu": "1"}))
    state.on_pod("add", None, made)
    had = {"name": "c", "resources": {"requests": {"cpu": "3"}}}
    resized = {**made, "status": {"phase": "Running", "containerStatuses": [had]}}
    state.on_pod("update", made, resized)
    assert cpu(state) == 3000


def test_a_nomination_is_known_from_the_api_and_ends_with_it(state):
    made = pod("a")
    nominated = {**made, "status": {"nominatedNodeName": "n0"}}
    state.on_pod("add", None, nominated)
    assert state.nominations.node_of("uid-a") == "n0"
    state.on_pod("update", nominated, made)
    assert state.nominations.node_of("uid-a") == ""
