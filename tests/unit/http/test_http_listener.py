"""Listening on an address that appears after the server has started."""

from __future__ import annotations

import asyncio
import errno
import ssl
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from actors.seams import system_seams
from cluster.http.listener import BIND_ATTEMPTS, EAGER_ATTEMPTS, HttpListener

UNROUTED = [OSError(errno.EADDRNOTAVAIL, "no address")] * 2 * EAGER_ATTEMPTS
IN_USE = OSError(errno.EADDRINUSE, "in use")


async def listen_after(errors: list[OSError]) -> AsyncMock:
    """Start and stop a listener, and return the socket that the network gave it after `errors`."""
    network, socket = AsyncMock(), AsyncMock()
    network.listen.side_effect = [AsyncMock(), *errors, socket]
    seams = replace(system_seams(), network=network, clock=AsyncMock())
    listener = HttpListener(seams, AsyncMock())
    await listener.start("127.0.0.1", 0, None)
    await listener.start_when_routed("192.0.2.1", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER))
    await listener.abort()
    return socket


def test_a_late_address_is_bound_when_another_process_releases_the_port() -> None:
    asyncio.run(listen_after([*UNROUTED, IN_USE, IN_USE])).close.assert_awaited_once()


def test_a_port_that_stays_in_use_is_an_error() -> None:
    with pytest.raises(OSError, match="in use"):
        asyncio.run(listen_after([*UNROUTED, *[IN_USE] * 2 * BIND_ATTEMPTS]))
