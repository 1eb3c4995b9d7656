"""Generates load on the control plane during an experiment, and records it for consistency
checks.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Sequence
from dataclasses import replace

from actors.seams import Seams
from actors.seams.randomness import seeded_randomness
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig
from cluster.lab.chaos.faults.components import RunningComponents
from cluster.lab.chaos.load.clients import NAMES, Load
from cluster.lab.chaos.load.history import Call, Write
from cluster.lab.chaos.load.members import Members
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.observers.store_watch import StoreWatch
from cluster.lab.chaos.spec import experiment
from raftstore.client import StoreClient
from raftstore.types import WatchBatch

USER_AGENT = "raykube-chaos"
CALL_TIMEOUT_S = 5.0
POLL_S = 0.25


class WriteHistory:
    """Watches the store, and records every write to the ConfigMaps that the load generator uses."""

    def __init__(self, client: StoreClient, namespace: str) -> None:
        self._prefix = f"/registry/configmaps/{namespace}/".encode()
        self._followed = StoreWatch(client, self._prefix, self._note)
        self._writes: list[Write] = []

    async def start(self) -> None:
        self._followed.start(await self._followed.newest())

    def _note(self, batch: WatchBatch) -> None:
        for event in batch.events:
            name = event.kv.key.removeprefix(self._prefix).decode()
            if name in NAMES:
                value = json.loads(event.kv.value)["data"]["value"] if event.type == "put" else None
                self._writes.append(Write(event.kv.mod_revision, name, value))

    async def complete(self) -> list[Write]:
        """Return all writes so far. Raises StoreError if the store is unavailable."""
        await self._followed.complete()
        return self._writes

    async def stop(self) -> None:
        await self._followed.stop()


class ControlPlaneLoad:
    """Runs clients against the API servers and each store member, and records the store's
    writes.
    """

    def __init__(
        self, plan: experiment.Load, namespace: str, seed: int, config: ClientConfig, seams: Seams,
        components: RunningComponents, store: StoreClient, members: dict[str, str],
    ) -> None:  # fmt: skip
        self._plan, self._config, self._seams, self._components = plan, config, seams, components
        self._randomness = seeded_randomness(f"{seed}/load")
        think_s = (0.0, 2 * plan.clients / plan.requests_per_s)
        self._load = Load(self._randomness, self._any_server, think_s, plan.writes_per_s, namespace)
        self._writes, self._members = WriteHistory(store, namespace), Members(store, members)
        self._clients: list[Client] = []

    async def start(self, tasks: Tasks) -> None:
        """Start recording the store's writes, and start the clients. Raises StoreError."""
        await self._writes.start()
        for _ in range(self._plan.clients):
            tasks.run("load", self._load.work())
        for _ in range(self._plan.watchers):
            tasks.run("watcher", self._load.watch())
        for server in self._servers():
            self._clients.append(client := self._client(server))
            tasks.run("reader", self._load.read_at(server, client))
        self._members.begin(tasks)

    def _servers(self) -> list[str]:
        servers = [e for e in self._components.picture().values() if e["kind"] == "api-server"]
        return [f"https://{address}" for entry in servers for address in entry["addresses"]]

    def _any_server(self) -> Client:
        servers = self._servers() or [*self._config.servers]
        self._randomness.shuffle(servers)
        return self._client(*servers)

    def _client(self, *servers: str) -> Client:
        config = replace(self._config, servers=servers)
        return Client(config, self._seams, USER_AGENT, timeout_s=CALL_TIMEOUT_S)

    @property
    def calls(self) -> Sequence[Call]:
        return self._load.calls

    def silent_s(self, begun_s: float) -> float:
        """Return the seconds since any client of the load generator last received a response."""
        recent = [c.returned_s for c in self._load.calls[-500:] if c.outcome in ("ok", "refused")]
        return time.monotonic() - max(recent, default=begun_s)

    async def catch_up(self) -> None:
        """Wait until every watcher has seen all writes that were acknowledged so far."""
        goal = max((call.revision for call in self._load.calls if call.outcome == "ok"), default=0)
        for watched in self._load.watched:
            while watched.reached < goal:  # noqa: ASYNC110 - the load has no event for it
                await asyncio.sleep(POLL_S)

    def report_calls(self, seen: Observations) -> None:
        seen.calls, seen.watched = [*self._load.calls, *self._members.calls], self._load.watched

    async def report_store(self, seen: Observations) -> None:
        """Copy the store's write history, and any data differences between members, into `seen`.

        Raises StoreError.
        """
        seen.writes = await self._writes.complete()
        seen.differences = await self._members.differences()

    async def stop(self) -> None:
        await self._writes.stop()
        for client in self._clients:
            await client.close()
