"""Connections to a name that has several addresses."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl

import pytest
import uvloop
from patience import seconds

from actors.seams.network import TLS_ACCEPTS_PER_TURN, SystemNetwork


class ListedNetwork(SystemNetwork):
    async def resolve(self, name: str) -> list[str]:
        return name.split(",")


async def peer_of(addresses: str, port: int) -> str:
    async with asyncio.timeout(seconds(10)):
        transport, _ = await ListedNetwork().connect(addresses, port, asyncio.Protocol)
    peer = transport.get_extra_info("peername")[0]
    transport.abort()
    await asyncio.sleep(0)
    return peer


def test_addresses_that_refuse_or_never_respond_are_skipped() -> None:
    with socket.create_server(("127.0.0.1", 0)) as working:
        port = working.getsockname()[1]
        # The kernel drops further SYN packets once a listener's backlog is full.
        silent = socket.create_server(("127.0.0.2", port), backlog=0)
        with silent, socket.create_connection(("127.0.0.2", port)):
            assert uvloop.run(peer_of("127.0.0.2,127.0.0.3,127.0.0.1", port)) == "127.0.0.1"
        with pytest.raises(ConnectionRefusedError):
            uvloop.run(peer_of("127.0.0.3,127.0.0.4", port))


def test_a_tls_server_accepts_several_waiting_clients_per_turn_until_it_is_closed() -> None:
    accepted: list[asyncio.Protocol] = []

    def accept() -> asyncio.Protocol:
        accepted.append(asyncio.Protocol())
        return accepted[-1]

    async def main() -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        listener = await SystemNetwork().listen("127.0.0.1", 0, accept, tls=tls)
        address, turns = ("127.0.0.1", listener.port), 0
        with contextlib.ExitStack() as clients:
            for _ in range(3 * TLS_ACCEPTS_PER_TURN):
                clients.enter_context(socket.create_connection(address))
            while len(accepted) < 3 * TLS_ACCEPTS_PER_TURN:
                await asyncio.sleep(0)
                turns += 1
        await listener.close()
        assert turns < len(accepted) / 2
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)

    uvloop.run(main())
