"""A store whose members run in the test's process, on real sockets and files."""

from __future__ import annotations

import asyncio
import dataclasses
import pathlib
import socket
from collections.abc import Awaitable, Callable
from typing import Any

from patience import run_without_stalls, seconds, within

from actors.seams import Seams, system_seams
from actors.seams.disk import SystemDisk
from raftstore.client import StoreClient
from raftstore.member import Member
from raftstore.types import ALL_FROM, Members


class LocalStore:
    def __init__(
        self, folder: pathlib.Path, members: int, disk: SystemDisk | None = None, **settings: Any
    ) -> None:
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(2 * members)]
        addresses = [f"127.0.0.1:{s.getsockname()[1]}" for s in sockets]
        for s in sockets:
            s.close()
        self.folder, self.endpoints = folder, addresses[members:]
        self.names = [f"m{i}" for i in range(members)]
        peers = dict(zip(self.names, addresses, strict=False))
        self.configs = {
            name: {
                "name": name,
                "data_dir": str(folder / name),
                "peer_address": peers[name],
                "client_address": client_address,
                "peers": peers,
                "tls": None,
                "election_timeout_s": [0.3, 0.6],
                "heartbeat_s": 0.05,
                **settings,
            }
            for name, client_address in zip(self.names, self.endpoints, strict=True)
        }
        self.members: dict[str, Member] = {}
        self.seams: Seams = system_seams()
        if disk is not None:
            self.seams = dataclasses.replace(self.seams, disk=disk)

    async def start(self, *names: str) -> None:
        for name in names or self.names:
            self.members[name] = Member()
            await self.members[name].start(self.seams, self.configs[name])

    async def stop(self, *names: str) -> None:
        for name in names or list(self.members):
            await self.members.pop(name).stop()

    async def ready(self, name: str) -> None:
        while not (await self.members[name].health()).ready:
            await asyncio.sleep(0.01)

    def id(self, name: str) -> int:
        return self.members[name]._members.own_id

    def leader(self) -> str:
        return next(n for n, m in self.members.items() if m._node and m._node.raft.is_leader)


Scenario = Callable[[LocalStore, StoreClient], Awaitable[None]]


def run(folder: pathlib.Path, members: int, scenario: Scenario, **settings: Any) -> None:
    async def main() -> None:
        store = LocalStore(folder, members, **settings)
        client = StoreClient(store.endpoints, settings.get("tls"), timeout_s=seconds(5))
        try:
            await store.start()
            await client.start(store.seams)
            async with within():
                await scenario(store, client)
        finally:
            await client.stop()
            await store.stop()

    run_without_stalls(main())


async def until_named(client: StoreClient, *names: str) -> Members:
    listing: Members = await client.member_list()
    while not set(names) <= {member.name for member in listing.members}:
        await asyncio.sleep(0.02)
        listing = await client.member_list()
    return listing


def keys(member: Member) -> Any:
    return member.hub.store.keys.current(b"\0", ALL_FROM)
