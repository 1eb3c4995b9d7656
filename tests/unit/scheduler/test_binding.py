"""From a decision to a bound pod: every extension point in order, and all undone if one fails."""

from __future__ import annotations

import asyncio

import pytest
from scheduling_objects import node, pod

from cluster.machinery import status
from cluster.scheduler.binder import Overtaken
from cluster.scheduler.binding import Binding
from cluster.scheduler.cluster_state import ClusterState
from cluster.scheduler.framework.effects import (
    BindPlugin,
    Handle,
    PermitPlugin,
    PostBindPlugin,
    PreBindPlugin,
    ReservePlugin,
    Unbindable,
)
from cluster.scheduler.framework.profile import Profile
from cluster.scheduler.plugins.priority_sort import PrioritySort

STEPS = ("reserve", "permit", "pre_bind", "bind", "post_bind")


class Clock:
    def now(self):
        return 0.0

    def call_later(self, delay_s, callback, *args):
        class Timer:
            def cancel(self):
                pass

        return Timer()


class Recorder(ReservePlugin, PermitPlugin, PreBindPlugin, BindPlugin, PostBindPlugin):
    """A plugin that records its calls and raises `error` at the step `fails`."""

    name = "Recorder"

    def __init__(self, fails="", error=None, answer=True):
        self.calls, self._fails, self._answer = [], fails, answer
        self._error = error or Unbindable("no")

    def _note(self, step):
        self.calls.append(step)
        if step == self._fails:
            raise self._error

    def reserve(self, columns, item, where):
        self._note("reserve")

    def unreserve(self, columns, item, where):
        self.calls.append("unreserve")

    async def permit(self, handle, item, where):
        self._note("permit")

    async def pre_bind(self, handle, item, where):
        self._note("pre_bind")

    async def bind(self, handle, item, where):
        self._note("bind")
        return self._answer

    def post_bind(self, handle, item, where):
        self._note("post_bind")


class Binder:
    def __init__(self):
        self.nominated = []

    async def nominate(self, item, where):
        self.nominated.append(where)


def attempt(*plugins, binder=None, preempt=False):
    """(reason, whether the node is taken, state of the queue)"""
    profile = Profile.of("default-scheduler", [(p, 0) for p in (PrioritySort(), *plugins)])
    state = ClusterState(Clock(), {profile.name: profile}, (1.0, 10.0))
    state.on_node("add", None, node("n0"))
    state.on_pod("add", None, pod("p", {"cpu": "1"}))
    waiting = state.queue.pop_now()
    handle = Handle(state.columns, None, None, binder)
    binding = Binding(handle, state, profile, waiting, "n0")

    async def finish():
        if preempt:
            asyncio.get_running_loop().call_soon(lambda: state.preparing.pop("uid-p")())
        return await binding.finish()

    reason = binding.reserve() or asyncio.run(finish())
    return reason, state.columns.node_of("uid-p") == "n0", state.queue.counts


def test_a_pod_passes_every_extension_point_in_order():
    recorder = Recorder()
    reason, taken, counts = attempt(recorder)
    assert (reason, taken) == ("", True)
    assert recorder.calls == [*STEPS]
    assert counts == {"active": 0, "backoff": 0, "parked": 0}


@pytest.mark.parametrize("step", STEPS[:-1])
def test_a_failed_binding_is_rolled_back_and_retried(step):
    recorder = Recorder(step)
    reason, taken, counts = attempt(recorder)
    assert (reason, taken) == ("no", False)
    assert recorder.calls == [*STEPS[: STEPS.index(step) + 1], "unreserve"]
    assert counts["backoff"] == 1


class Slow(Recorder):
    def waits(self, columns, item):
        return True


@pytest.mark.parametrize(("fails", "told"), [("", ["n0"]), ("pre_bind", ["n0", None])])
def test_a_pod_that_waits_for_binding_is_nominated_first(fails, told):
    binder = Binder()
    attempt(Slow(fails), binder=binder)
    assert binder.nominated == told


def test_a_binding_that_loses_to_another_scheduler_is_rolled_back():
    recorder, binder = Slow("bind", Overtaken("n0 has new pods")), Binder()
    reason, taken, counts = attempt(recorder, binder=binder)
    assert (reason, taken, counts["backoff"]) == ("n0 has new pods", False, 1)
    assert recorder.calls == [*STEPS[:-1], "unreserve"]
    assert binder.nominated == ["n0", None]


def test_an_api_rejection_is_reported():
    conflict = status.conflict("pods", "p", "pod p is already assigned to node")
    reason, taken, _ = attempt(Recorder("bind", conflict))
    assert "already assigned to node" in reason
    assert not taken


def test_the_first_bind_plugin_that_wants_the_pod_binds_it():
    class Other(Recorder):
        name = "Other"

    declines, binds, never = Recorder(answer=None), Other(), Recorder()
    never.name = "Never"
    reason, _, _ = attempt(declines, binds, never)
    assert reason == ""
    assert ("bind" in declines.calls, "bind" in binds.calls) == (True, True)
    assert "bind" not in never.calls


def test_a_pod_that_is_gone_is_not_reported_as_bound():
    reason, taken, _ = attempt(Recorder(answer=False))
    assert (reason, taken) == ("the pod was deleted or bound to another node", False)


def test_a_preempted_pod_that_waits_for_a_plugin_returns_to_the_queue():
    class Stuck(Slow):
        async def pre_bind(self, handle, item, where):
            await asyncio.Event().wait()

    plugin = Stuck()
    reason, taken, counts = attempt(plugin, binder=Binder(), preempt=True)
    assert (reason, taken) == ("preempted by a pod with a higher priority", False)
    assert (plugin.calls[-1], counts["backoff"]) == ("unreserve", 1)
