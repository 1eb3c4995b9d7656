"""Runs one simulation of a control plane with users and faults, and checks its invariants.

A random seed determines the whole run.
"""

from __future__ import annotations

import asyncio
import gc
import logging
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.tasks import Tasks
from cluster.lab.simulation import pod_user
from cluster.lab.simulation.kubelet import Container
from cluster.lab.simulation.nemesis import Nemesis
from cluster.lab.simulation.schedules import AT_RANDOM, Schedule
from cluster.lab.simulation.users import Users
from cluster.lab.simulation.world import ELECTION, NODE_GRACE_S, World
from cluster.lab.verify import autoscalers, quiet, statefulsets
from cluster.lab.verify.elections import Elections
from cluster.lab.verify.history import History
from cluster.lab.verify.nodes import Nodes
from cluster.lab.verify.workloads import Workloads
from raftstore.types import Event

T = TypeVar("T")

SETTLE_S, QUIET_S, AGAIN_S = 240.0, 10.0, 30.0
IN_FLIGHT_S = 5.0
"""A request that a user has abandoned can still be committed once the store has a leader again."""
MAX_VIOLATIONS = 50
REVISIONS_MIN = 100
"""Minimum number of revisions. A run with almost no writes would pass trivially."""
HEARTBEATS = ("coordination.k8s.io/leases/", "events/", "events.k8s.io/")


@dataclass
class Report:
    seed: int
    replay: str
    """The command that reproduces this run exactly."""
    faults: list[Any]
    actions: list[str]
    violations: list[str]
    trace_hash: str
    revisions: int
    settled_s: float
    """Virtual seconds from the end of the faults until the desired state was reached."""
    undecided: Sequence[str] = ()
    """The reasons why a run without violations proves nothing."""


def run_seed(seed: int, kind: type[World] = World, schedule: Schedule = AT_RANDOM) -> Report:
    """Run one simulation from the given random seed, and return its report.

    The run is identical in every process that has the same PYTHONHASHSEED.
    """
    unexpected: list[str] = []
    report = deterministic(lambda loop: _run(loop, seed, kind, schedule), unexpected)
    report.violations.extend(unexpected)
    return report


def deterministic(
    work: Callable[[VirtualLoop], Coroutine[Any, Any, T]], unexpected: list[str]
) -> T:
    """Run `work` in virtual time, and collect uncaught exceptions in `unexpected`."""
    loop = VirtualLoop()
    loop.set_task_factory(_numbered())
    loop.set_exception_handler(lambda _, context: _note(unexpected, context))
    logging.disable(logging.CRITICAL)
    # Collection times depend on memory addresses, and finalizers would alter the trace.
    gc.disable()
    try:
        return loop.run_until_complete(work(loop))
    finally:
        logging.disable(logging.NOTSET)
        loop.set_exception_handler(lambda _, context: None)
        loop.close()
        gc.enable()
        gc.collect()


def _numbered() -> Any:
    """Return an asyncio task factory whose tasks use their creation number as their hash.

    Sets of tasks then iterate, and are cancelled, in the same order in every run.
    """

    class Task(asyncio.Task[Any]):
        count = 0

        def __init__(self, *args: Any, **kwargs: Any) -> None:
            Task.count += 1
            self._number = Task.count
            super().__init__(*args, **kwargs)

        def __hash__(self) -> int:
            return self._number

    def make(loop: asyncio.AbstractEventLoop, coro: Any, **options: Any) -> Any:
        return Task(coro, loop=loop, **options)

    return make


def _note(unexpected: list[str], context: dict[str, Any]) -> None:
    error = context.get("exception")
    if error is not None:
        where = context.get("task") or context.get("future") or context.get("handle")
        unexpected.append(f"{context['message']}: {error!r} in {where}")


class Simulation:
    """The simulated cluster, users and invariant checkers of one simulation run."""

    def __init__(self, loop: VirtualLoop, seed: int, kind: type[World]) -> None:
        self.loop, self.seed = loop, seed
        self.history, self.violations = History(), list[str]()
        self.workloads, self.nodes = Workloads(self.history), Nodes(NODE_GRACE_S)
        self.elections = Elections(ELECTION["renew_s"])
        self.partitions = statefulsets.Partitions()
        self.revisions = 0
        self.last_write: tuple[float, str] = (0.0, "")
        self.world = kind(loop, seed, self._observe, self._started, self._late)
        self.client = client = self.world.client()
        self.users = Users(
            client, seeded_randomness(f"{seed}/users"), self.history,
            self.workloads.ownership, client.seams.clock,
        )  # fmt: skip

    def _observe(self, revision: int, events: Sequence[Event], now_s: float) -> None:
        self.revisions = revision
        for change in self.history.changes(revision, events, now_s):
            if not change.key.startswith(HEARTBEATS):
                self.last_write = now_s, change.key
            wrong = [*self.workloads.check(change), *self.nodes.check(change, self.history)]
            wrong += self.elections.check(change)
            wrong += self.partitions.check(change, self.history)
            wrong += autoscalers.check(change, self.history, self.world.demand.samples)
            for text in wrong:
                self._violated(f"{now_s:.3f} s, revision {revision}: {text}")

    def _started(self, node: str, container: Container) -> None:
        forced = self.users.forced
        text = statefulsets.same_identity(node, container, self.world.containers, forced)
        if text is not None and self._is_of_a_set(container.uid):
            self._violated(f"{self.loop.time():.3f} s: {text}")

    def _late(self, term: str) -> None:
        self._violated(f"{self.loop.time():.3f} s: written in a term that was over: {term}")

    def _is_of_a_set(self, uid: str) -> bool:
        references = self.history.by_uid[uid]["metadata"].get("ownerReferences") or ()
        return any(reference["kind"] == "StatefulSet" for reference in references)

    def _violated(self, text: str) -> None:
        if len(self.violations) < MAX_VIOLATIONS:
            self.violations.append(text)

    async def settle(self) -> float:
        """Wait until the desired state is reached, then check that all writes have stopped."""
        healed_s = self.loop.time()
        await self.users.settle()
        again_s = healed_s
        settled_s = self.loop.time() - healed_s
        while True:
            problems = quiet.unsettled(self.history)
            elapsed_s = self.loop.time() - healed_s
            if not problems and elapsed_s >= IN_FLIGHT_S:
                break
            if elapsed_s > SETTLE_S:
                self.violations += [f"never settled: {text}" for text in problems[:10]]
                return elapsed_s
            await asyncio.sleep(1.0)
            if self.loop.time() - again_s > AGAIN_S:
                again_s = self.loop.time()
                await self.users.settle()
            if problems:
                settled_s = self.loop.time() - healed_s
        await asyncio.sleep(QUIET_S)
        before_s = self.loop.time()
        await asyncio.sleep(QUIET_S)
        at_s, key = self.last_write
        if at_s > before_s:
            self._violated(f"nothing is left to do, and {key} is written at {at_s:.3f} s")
        self.violations += [f"did not stay settled: {t}" for t in quiet.unsettled(self.history)]
        return settled_s


async def _run(loop: VirtualLoop, seed: int, kind: type[World], schedule: Schedule) -> Report:
    simulation = Simulation(loop, seed, kind)
    world = simulation.world
    await world.begin()
    nemesis = Nemesis(world, seeded_randomness(f"{seed}/nemesis"))
    users = Tasks()
    users.run("users", simulation.users.run())
    users.run("pod user", pod_user.run(simulation.client, seeded_randomness(f"{seed}/pods")))
    faults, undecided = await schedule.play(world, nemesis, simulation.client, simulation.history)
    await users.stop()
    await world.heal_store()
    await nemesis.heal()
    settled_s = await simulation.settle()
    simulation.violations += await world.judge_store()
    if simulation.revisions < REVISIONS_MIN:
        few = f"only {simulation.revisions} revisions: this run shows nothing"
        simulation.violations.append(few)
    digest = world.trace.digest()
    await world.shut_down()
    return Report(
        seed,
        f"{schedule.command or kind.command}{seed}{schedule.options}",
        faults,
        simulation.users.done,
        simulation.violations,
        digest,
        simulation.revisions,
        settled_s,
        undecided,
    )
