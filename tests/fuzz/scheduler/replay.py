"""Plays a scenario on our API server and scheduler in virtual time, and compares each step."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any
from unittest import mock

import numpy as np
from fuzz.scheduler import scenarios
from fuzz.scheduler.recording import Step
from fuzz.scheduler.session import CONFIGURATION, Session, state_of

from actors.seams import Seams
from actors.simulation.loop import VirtualLoop
from cluster.lab.simulation.run import deterministic
from cluster.lab.simulation.world import SCHEDULER, World
from cluster.machinery import meta
from cluster.scheduler import term
from cluster.scheduler.columns import Mask, View
from cluster.scheduler.framework.cycle import Cycle
from cluster.scheduler.framework.decision import Decision
from cluster.scheduler.framework.plugin import Scores
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.scheduler import Scheduler

IDLE_S = 0.3
_ELECTION = {"lease_s": 15.0, "renew_s": 10.0, "retry_s": 3.0}


class Difference(AssertionError):
    """Our scheduler did not do what kube-scheduler did."""


class _World(World):
    async def _start_scheduler(self, name: str, seams: Seams) -> None:
        self.scheduler = Scheduler()
        config = {"name": name, "client": self.client_config(SCHEDULER), "election": _ELECTION}
        await self.scheduler.start(seams, config | {"configuration": CONFIGURATION})
        self._running.append(self.scheduler)


class _Replay(Session):
    def __init__(self, world: _World, expected: Sequence[Step]) -> None:
        super().__init__(world.client())
        self._world, self._expected = world, expected

    def upstream_node(self, pod: str) -> str:
        return self._expected[len(self.steps)].changes.get(pod, "").removeprefix("bound ")

    async def wait_until_idle(self) -> None:
        for _ in range(200):
            await asyncio.sleep(IDLE_S)
            facts = self._world.scheduler.facts()
            if facts.get("nodes") and not any(facts[n] for n in ("assumed", "active", "backoff")):
                await asyncio.sleep(IDLE_S)
                if facts == self._world.scheduler.facts():
                    return
            await self.bind_volumes()
        raise Difference(f"step {len(self.steps) + 1}: the scheduler does not settle: {facts}")

    async def wait_for_attempt(self) -> None:
        before = dict(self._states)
        await asyncio.sleep(2 * IDLE_S)
        for pod in await self._list("pods"):
            state = state_of(pod)
            assert state.startswith(("pending", "nominated")) or state == before.get(meta.name(pod))

    async def restart_scheduler(self) -> None:
        [name] = self._world.schedulers
        self._world.kill(name)
        await self._world.start(name)
        await asyncio.sleep(_ELECTION["lease_s"])

    def report_parked(self, pod: str) -> None:
        raise Difference(f"{pod} was feasible but stayed parked: {self._expected[len(self.steps)]}")

    async def record(self, action: str, new_pod: str = "") -> None:
        await super().record(action, new_pod)
        ours, theirs = self.steps[-1], self._expected[len(self.steps) - 1]
        if ours != theirs:
            raise Difference(f"step {len(self.steps)}\n  upstream: {theirs}\n  raykube:  {ours}")


class _ObservedCycle(Cycle):
    """Reports each plugin's scores, and breaks ties as kube-scheduler did."""

    def __init__(self, session: _Replay, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._session = session

    def decide(self, pod: PodInfo) -> Decision:
        self._session.scores.pop(pod.name, None)
        return super().decide(pod)

    def scores(self, pod: PodInfo, feasible: Mask, evaluation: Any = None) -> Scores:
        view = View(self.columns)
        table = {"Sum": super().scores(pod, feasible, evaluation)}
        for plugin, weight in self.profile.scores:
            if plugin.scores(pod, self.columns):
                raw = plugin.score(view, pod, feasible)
                table[plugin.name] = weight * plugin.normalize(raw, feasible)
        self._session.scores[pod.name] = {
            name: {self.columns.names[row]: int(scores[row]) for row in np.flatnonzero(feasible)}
            for name, scores in table.items()
        }
        # Upstream's node gains half a point, which decides only a tie.
        return 2 * table["Sum"] + view.named([self._session.upstream_node(pod.name)])


def compare(seed: int, expected: Sequence[Step]) -> None:
    """Raise Difference at the first step whose result is not the expected one."""

    async def play(loop: VirtualLoop) -> list[Step]:
        world = _World(loop, seed, _ignore, _ignore, _ignore, servers=1, managers=0, nodes=0)
        session = _Replay(world, expected)
        try:
            with mock.patch.object(term, "Cycle", lambda *each: _ObservedCycle(session, *each)):
                await world.begin()
                await session.install_fixtures()
                await scenarios.play(session, seed)
        finally:
            await world.shut_down()
        return session.steps

    unexpected: list[str] = []
    assert deterministic(play, unexpected) == expected
    assert not unexpected, unexpected


def _ignore(*_: object) -> None:
    pass
