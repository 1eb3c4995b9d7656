"""Runs scripted scenarios on a simulated store, in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest

from actors.simulation.loop import VirtualLoop
from raftstore.client import StoreClient
from raftstore.simulation.cluster import SimulatedCluster
from raftstore.simulation.run import shut_down


class ScriptedStore(SimulatedCluster):
    admin: StoreClient

    async def boot(self) -> None:
        for name in self.names:
            await self.start(name)
        self.admin = await self.client(0, 5.0)
        await self.admin.put(b"key", b"first")
        await asyncio.sleep(2)

    def roles(self) -> list[str]:
        """Return the members' names, starting with the leader."""
        return sorted(self.names, key=lambda name: name not in self.leaders)

    async def id_of(self, name: str) -> int:
        return next(m.id for m in (await self.admin.member_list()).members if m.name == name)

    async def restart(self, name: str) -> None:
        self.stop(name, power_loss=True)
        await self.start(name)


@pytest.fixture
def simulate() -> Iterator[Callable[..., None]]:
    loop = VirtualLoop()

    def run(scenario: Callable[[Any], Awaitable[None]], members: int = 3, **settings: Any) -> None:
        async def main() -> None:
            store = ScriptedStore(loop, 1, members, settings=settings)
            try:
                await store.boot()
                await scenario(store)
            finally:
                await shut_down(store)

        loop.run_until_complete(main())

    yield run
    loop.close()
