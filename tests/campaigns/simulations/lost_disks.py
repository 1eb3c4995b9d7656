"""Members lose their data in virtual time, including majorities, and no repair loses a write."""

from __future__ import annotations

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from actors.simulation.disk import MemoryDisk
from actors.simulation.loop import VirtualLoop
from actors.simulation.machine import Machine
from cluster.compose.store_access import MemberAddresses
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store.store_replace import Replacement, reason_to_keep
from raftstore import survivors
from raftstore.client import StoreClient
from raftstore.identity import format_id
from raftstore.raft import folder
from raftstore.simulation.cluster import CLIENT_PORT, PEER_PORT, SimulatedCluster
from raftstore.state import ReplicatedState
from raftstore.types import ALL_FROM

DATA, SETTLED_S = "/store/data", 4.0
LOSSES = ("wiped", "without its log", "older copy", "of another store")


class ManagedStore(SimulatedCluster):
    """A store that is founded and configured like a cluster's."""

    def __init__(self, loop: VirtualLoop, seed: int, members: int) -> None:
        super().__init__(loop, seed, members)
        self.choices = random.Random(seed)
        self.overrides: dict[str, dict[str, Any]] = {}
        [self.store_id] = {self.found(name, "own") for name in self.names}

    def _config(self, name: str) -> dict[str, Any]:
        own = {"data_dir": DATA, "store_id": self.store_id, "snapshot_entries": 20}
        return super()._config(name) | own | self.overrides.get(name, {})

    def found(self, name: str, token: str) -> str:
        disk = self.machines[name].disk = MemoryDisk(self.choices)
        founders = {each: (f"{each}:{PEER_PORT}",) for each in self.names}
        bootstrap = folder.BootstrapConfig(name, founders, token)
        identity = folder.begin(disk, DATA, bootstrap, ReplicatedState().cut()[0], 1)
        assert identity is not None
        return format_id(identity.cluster)

    def files(self, name: str) -> dict[str, bytes]:
        disk = self.machines[name].disk
        parts = DATA, f"{DATA}/wal"
        paths = [f"{part}/{each}" for part in parts for each in disk.list(part) if each != "wal"]
        return {path: disk.open(path).read_at(0, disk.open(path).size()) for path in paths}

    def lose(self, name: str, loss: str, older: dict[str, bytes]) -> None:
        disk = self.machines[name].disk
        for path in self.files(name):
            if loss != "without its log" or path.endswith(".wal"):
                disk.remove(path)
        if loss == "older copy":
            for path, data in older.items():
                disk.open(path, create=True).write_at(0, data)
        if loss == "of another store":
            self.found(name, "other")
        self.damaged.add(name)

    def stop(self, name: str, *, power_loss: bool) -> None:
        # A power loss would undo `lose`, which syncs nothing.
        super().stop(name, power_loss=power_loss and name not in self.damaged)

    def copies(self) -> dict[str, survivors.Copy]:
        return {n: survivors.inspect_directory(m.disk, DATA) for n, m in self.machines.items()}

    async def restart(self, name: str) -> None:
        self.stop(name, power_loss=False)
        await self.start(name)

    async def repair(self, name: str, client: StoreClient) -> None:
        def configure(settings: dict[str, Any]) -> None:
            self.overrides[name] = settings
            self._tasks.run("restart", self.restart(name))

        assert not await reason_to_keep(self.copies()[name], client)
        place = MemberAddresses(f"{name}:{PEER_PORT}", f"{name}:{CLIENT_PORT}")
        progress = Progress(lambda event: None)
        await Replacement(client, name, place, configure, progress, 9, 0).run()


def simulate(
    seed: int, members: int, scenario: Callable[[ManagedStore, StoreClient], Awaitable[None]]
) -> None:
    async def main() -> None:
        store = ManagedStore(loop, seed, members)
        client = StoreClient(store.endpoints, store_id=store.store_id)
        await client.start(Machine("client", store.fabric, str(seed)).boot())
        for name in store.names:
            await store.start(name)
        await scenario(store, client)
        assert not store.violations

    print(f"seed {seed}")
    with contextlib.closing(VirtualLoop()) as loop:
        try:
            loop.run_until_complete(main())
        finally:
            loop.set_exception_handler(lambda _, context: None)  # Killed members leave tasks.
            if tasks := asyncio.all_tasks(loop):
                for task in tasks:
                    task.cancel()
                loop.run_until_complete(asyncio.wait(tasks, timeout=SETTLED_S))


def run_seed(seed: int) -> None:
    """Repair a lost minority, and then export a lost majority's survivor. Raises AssertionError."""
    acknowledged: set[bytes] = set()

    async def write_and_lose(store: ManagedStore, client: StoreClient, count: int) -> list[str]:
        older = {name: store.files(name) for name in store.names}
        for _ in range(store.choices.randint(1, 40)):
            key = str(len(acknowledged)).encode()
            await client.put(key, b"")
            acknowledged.add(key)
        await asyncio.sleep(SETTLED_S)
        victims = store.choices.sample(store.names, count)
        for name in store.names:
            store.stop(name, power_loss=name not in victims)
        for name in victims:
            loss = store.choices.choice(LOSSES)
            print(name, loss)
            store.lose(name, loss, older[name])
        for name in store.names:
            await store.start(name)
        await asyncio.sleep(SETTLED_S)
        return victims

    async def scenario(store: ManagedStore, client: StoreClient) -> None:
        minority = len(store.names) // 2
        victims = await write_and_lose(store, client, store.choices.randint(1, minority))
        assert survivors.can_elect(store.copies(), store.store_id)
        for name in victims * 2:  # A supervisor also repeats a repair that has failed.
            with contextlib.suppress(LifecycleError):
                await store.repair(name, client)
        assert all(map(store.is_up, store.names))
        assert await store.wait_until_equal(SETTLED_S)
        assert {kv.key for kv in (await client.range(b"\0", ALL_FROM)).kvs} == acknowledged

        await write_and_lose(store, client, store.choices.randint(minority + 1, 2 * minority))
        if not survivors.can_elect(store.copies(), store.store_id):
            assert not store.leaders
            with pytest.raises(LifecycleError, match="without a majority"):
                await store.repair(store.choices.choice(store.names), client)
        best = survivors.best(store.copies(), store.store_id)
        assert best is not None
        _, *chunks = survivors.export_directory(store.machines[best].disk, DATA)
        assert {kv[0] for chunk in chunks for records in chunk for kv in records} == acknowledged

    simulate(seed, 5 if seed % 4 == 3 else 3, scenario)
