"""Polls the status of each store member, independently of the API servers."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path

from actors import tls
from actors.seams import Seams
from actors.tasks import alongside
from cluster.compose import store_access
from cluster.dashboard import feed
from cluster.dashboard.state import Member, State
from raftstore.endpoint import MemberClient
from raftstore.errors import StoreError
from raftstore.types import Range

PERIOD_S, TIMEOUT_S = 0.25, 1.5
_NO_KEYS = Range(b"\0", count_only=True)


async def run(state: State, seams: Seams, directory: Path) -> None:
    """Monitor the store members until cancelled.

    `directory` holds their addresses and credentials.
    """
    folder = str(directory)
    while True:
        access = feed.access(folder)
        context = tls.client_context(store_access.certificates(folder))
        clients = {
            name: MemberClient(seams, address, context, TIMEOUT_S)
            for name, address in store_access.client_addresses(folder).items()
        }
        state.members = {name: state.members.get(name) or Member() for name in sorted(clients)}
        polls = (_poll(state, name, client) for name, client in clients.items())
        async with alongside(*polls, _probe(state, clients)) as tasks:
            while feed.access(folder) == access:  # Members move, and certificates are renewed.
                done, _ = await asyncio.wait(tasks, timeout=1.0, return_when="FIRST_COMPLETED")
                for task in done:
                    task.result()


async def _poll(state: State, name: str, client: MemberClient) -> None:
    async with client:
        while True:
            try:
                state.record_member(name, await client.status(), time.time())
            except StoreError:
                state.members[name].freshness.problem = "does not respond"
            await asyncio.sleep(PERIOD_S)


async def _probe(state: State, clients: dict[str, MemberClient]) -> None:
    """Repeat a linearizable read, which succeeds only while the leader reaches a majority."""
    await asyncio.sleep(PERIOD_S)
    last: tuple[float, int] | None = None
    while True:
        begun_s, problem = time.time(), ""
        if (leader := state.store_leader(begun_s)) is None:
            problem = "no member is the leader"
        else:
            try:
                found = await clients[leader.name].execute(_NO_KEYS, serializable=False)
            except StoreError as error:
                problem = f"{leader.name} did not serve a read: {error}"
            else:
                if last is None or begun_s - last[0] >= 0.75:
                    if last is not None:
                        rate = (found.revision - last[1]) / (begun_s - last[0])
                        state.writes.add(begun_s, round(rate, 1))
                    last = begun_s, found.revision
        if any(m.freshness.updated_s or m.freshness.problem for m in state.members.values()):
            state.store_probe.record(problem, begun_s, time.time())
        await asyncio.sleep(PERIOD_S)
