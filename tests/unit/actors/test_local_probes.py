"""Health probes over a Unix socket. Both sides run in this process."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable

import pytest
import uvloop

from actors.component import Health
from actors.hosts import local_probes
from actors.hosts.local_probes import ProbeClient, ProbeServer


class Actor:
    def __init__(self) -> None:
        self.server, self.probes = ProbeServer(self._health, lambda: None), 0
        self.probed, self.responsive = asyncio.Event(), asyncio.Event()
        self.responsive.set()

    async def _health(self) -> Health:
        self.probes += 1
        number = self.probes
        self.probed.set()
        await self.responsive.wait()
        return Health(True, "leads", {"probe": number})


def run(test: Callable[[Actor, ProbeClient], Awaitable[None]]) -> None:
    async def main() -> None:
        actor, client = Actor(), ProbeClient(os.getpid())
        await actor.server.start()
        try:
            await test(actor, client)
        finally:
            client.pause()
            actor.server.stop()

    uvloop.run(main())  # Ray's actors use this event loop.


def test_a_probe_returns_the_current_health() -> None:
    async def test(_actor: Actor, client: ProbeClient) -> None:
        assert await client.health() == Health(True, "leads", {"probe": 1})
        assert await client.health() == Health(True, "leads", {"probe": 2})
        client.pause()
        assert await client.health() is None

    run(test)


def test_an_actor_of_an_older_release_has_no_socket() -> None:
    assert uvloop.run(ProbeClient(os.getppid()).health()) is None


def test_another_process_cannot_respond_for_an_actor(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(_actor: Actor, _client: ProbeClient) -> None:
        assert await ProbeClient(os.getppid()).health() is None

    address = local_probes._address(os.getpid())
    monkeypatch.setattr(local_probes, "_address", lambda _pid: address)
    run(test)


def test_a_late_response_does_not_reach_the_next_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(actor: Actor, client: ProbeClient) -> None:
        actor.responsive.clear()
        first = asyncio.ensure_future(client.health())
        await actor.probed.wait()
        first.cancel()
        await asyncio.wait([first])
        actor.responsive.set()
        assert await client.health() == Health(True, "leads", {"probe": 2})

    monkeypatch.setattr(local_probes, "PAUSE_S", 0.0)
    run(test)


def test_the_wait_stops_when_the_supervisor_disconnects() -> None:
    async def test(actor: Actor, client: ProbeClient) -> None:
        await client.health()
        waiting = asyncio.ensure_future(asyncio.to_thread(actor.server.wait_while_connected, 600.0))
        await client.health()
        assert not waiting.done()
        client.pause()
        await waiting

    run(test)
