"""The real sockets of this host, with the event loop that components use."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import ssl

import pytest
import uvloop

from actors.seams.network import TLS_ACCEPTS_PER_TURN, SystemNetwork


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
