"""Links between members: dialling, rejection and unresponsive peers."""

from __future__ import annotations

import asyncio
import dataclasses
from typing import Any

import pytest
from patience import run_without_stalls, within

from actors.seams import system_seams
from actors.seams.network import SystemNetwork
from raftstore.raft import transport
from raftstore.raft.folder import Identity
from raftstore.raft.membership import FolderLost, MemberRemoved, Peer
from raftstore.raft.transport import Events, PeerTransport

CLUSTER = 77


class SilentAtFirst(SystemNetwork):
    """A network whose first connection attempt hangs, as if the host were off."""

    def __init__(self) -> None:
        self.dials = 0

    async def connect(self, *arguments: Any, **options: Any) -> Any:
        self.dials += 1
        if self.dials == 1:
            await asyncio.Event().wait()
        return await super().connect(*arguments, **options)


class Side:
    """One member's transport, and the messages that it received."""

    def __init__(self, number: int) -> None:
        self.identity = Identity(CLUSTER, number, incarnation=number)
        self.heard: list[Any] = []
        self.refusals: list[Exception] = []
        self.connected = asyncio.Event()
        self.refused = asyncio.Event()
        self.events = Events(
            message=lambda peer, message: self.heard.append((peer, message)),
            connected=lambda peer: self.connected.set(),
            disconnected=lambda peer: None,
            silenced=lambda peer: None,
            flushed=lambda: None,
            introduced=lambda: None,
            adopted=lambda cluster, member: None,
            refused=self._refused,
        )

    def _refused(self, refusal: Exception) -> None:
        self.refusals.append(refusal)
        self.refused.set()

    async def open(self, network: SystemNetwork) -> None:
        seams = dataclasses.replace(system_seams(), network=network)
        me = Peer(("127.0.0.1:0",), f"m{self.identity.member}", incarnation=self.identity.member)
        self.transport = PeerTransport(me, self.events, None, frozenset())
        self.transport.identity = self.identity
        await self.transport.listen(seams, "127.0.0.1:0")
        listener = self.transport._listener
        assert listener is not None
        self.peer = Peer((f"127.0.0.1:{listener.port}",), me.name, incarnation=me.incarnation)

    @property
    def key(self) -> str:
        return self.identity.key


def run(scenario: Any, network: SystemNetwork | None = None) -> None:
    async def main() -> None:
        one, other = Side(1), Side(2)
        for side in (one, other):
            await side.open(network or SystemNetwork())
        try:
            async with within():
                await scenario(one, other)
        finally:
            await one.transport.stop()
            await other.transport.stop()

    run_without_stalls(main())


def test_a_dial_that_times_out_is_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Invariant: A member that does not accept connections delays nothing else.

    Implemented in `transport.PeerTransport._dial`.
    """
    monkeypatch.setattr(transport, "DIAL_TIMEOUT_S", 0.2)
    network = SilentAtFirst()

    async def scenario(one: Side, other: Side) -> None:
        one.transport.follow({other.key: other.peer}, ())
        await one.connected.wait()
        assert network.dials == 2

    run(scenario, network)


def test_an_unknown_member_of_the_same_store_is_accepted_and_dialled_back() -> None:
    async def scenario(one: Side, other: Side) -> None:
        one.transport.me = one.peer
        one.transport.follow({other.key: other.peer}, ())
        await one.connected.wait()
        assert one.transport.send(other.key, {"type": "hello"})
        await other.connected.wait()
        assert other.heard == [(one.key, {"type": "hello"})]

    run(scenario)


def test_a_removed_member_is_rejected_and_notified() -> None:
    async def scenario(one: Side, other: Side) -> None:
        other.transport.follow({}, [one.key])
        one.transport.follow({other.key: other.peer}, ())
        await one.refused.wait()
        assert isinstance(one.refusals[0], MemberRemoved)
        assert other.transport.known == {}

    run(scenario)


def test_a_member_that_is_removed_while_linked_loses_its_link() -> None:
    async def scenario(one: Side, other: Side) -> None:
        one.transport.follow({other.key: other.peer}, ())
        other.transport.follow({one.key: one.peer}, ())
        await other.connected.wait()
        while one.key not in other.transport.known:
            await asyncio.sleep(0.01)
        other.transport.follow({}, [one.key])
        await one.refused.wait()
        while other.transport.known or other.transport.has_room(one.key):
            await asyncio.sleep(0.01)

    run(scenario)


def test_a_different_data_directory_with_a_known_id_is_rejected() -> None:
    async def scenario(one: Side, other: Side) -> None:
        known = dataclasses.replace(one.peer, incarnation=99)
        other.transport.follow({one.key: known}, ())
        one.transport.follow({other.key: other.peer}, ())
        await one.refused.wait()
        assert isinstance(one.refusals[0], FolderLost)

    run(scenario)


def test_a_member_of_another_store_is_rejected() -> None:
    """Invariant: Messages from removed members and from members of another store are ignored.

    Implemented in `transport.PeerTransport.greeted`.
    """

    async def scenario(one: Side, other: Side) -> None:
        one.transport.identity = one.identity._replace(cluster=CLUSTER + 1)
        one.transport.follow({other.key: other.peer}, ())
        await one.connected.wait()
        one.transport.send(other.key, {"type": "hello"})
        while other.transport.incoming:
            await asyncio.sleep(0.01)
        assert other.heard == []
        assert one.refusals == []

    run(scenario)


def test_members_whose_recorded_addresses_are_outdated_find_each_other() -> None:
    async def scenario(one: Side, other: Side) -> None:
        one.transport.me = one.peer
        for side, peer in ((one, other), (other, one)):
            side.transport.current_peers = {other.peer.name: other.peer.peer_addresses[0]}
            outdated = dataclasses.replace(peer.peer, peer_addresses=side.peer.peer_addresses)
            side.transport.follow({peer.key: outdated}, ())
        while not (other.key in one.transport.known and one.key in other.transport.known):
            await asyncio.sleep(0.01)

    run(scenario)
