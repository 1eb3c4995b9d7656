"""Fault schedules, which determine the faults that are injected during a simulation run."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Any, Protocol

from actors.seams.randomness import seeded_randomness
from cluster.client import Client
from cluster.lab.simulation.nemesis import Fault, Nemesis, plan
from cluster.lab.simulation.world import World
from cluster.lab.verify.history import History

FAULTY_S = 50.0


class Schedule(Protocol):
    """A fault schedule.

    In a replay command, `command` precedes the seed and `options` follows it.
    """

    @property
    def command(self) -> str:
        """The replay command, or "" to use the simulated world's default command."""
        ...

    @property
    def options(self) -> str: ...

    async def play(
        self, world: World, nemesis: Nemesis, client: Client, history: History
    ) -> tuple[list[Any], list[str]]:
        """Inject the faults. Return them, with any reasons why the run cannot count as passed."""
        ...


class AtRandom:
    """A schedule of random faults derived from the seed.

    `only` selects faults by 1-based number.
    """

    command = ""

    def __init__(self, only: Collection[int] | None = None) -> None:
        self._only = only

    @property
    def options(self) -> str:
        return "" if self._only is None else f" --faults {','.join(map(str, self._only)) or '0'}"

    async def play(
        self, world: World, nemesis: Nemesis, client: Client, history: History
    ) -> tuple[list[Any], list[str]]:
        of_store = world.store_faults(FAULTY_S)
        faults = plan(seeded_randomness(f"{world.seed}/plan"), world, FAULTY_S)
        chosen = [
            fault
            for number, fault in enumerate([*faults, *of_store], 1)
            if self._only is None or number in self._only
        ]
        own = [fault for fault in chosen if isinstance(fault, Fault)]
        others = [fault for fault in chosen if not isinstance(fault, Fault)]
        await asyncio.gather(nemesis.execute(own), world.break_store(others))
        await asyncio.sleep(max(0.0, FAULTY_S - world.loop.time()))
        return chosen, []


AT_RANDOM = AtRandom()
