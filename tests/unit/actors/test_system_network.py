"""Connections to a name that has several addresses."""

from __future__ import annotations

import asyncio
import socket

import pytest
import uvloop
from patience import seconds

from actors.seams.network import SystemNetwork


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
