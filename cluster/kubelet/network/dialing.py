"""Opens connections inside a pod's network namespace, for port forwarding."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from functools import partial
from typing import Any

from actors.seams.network import ProtocolFactory
from cluster.engine.sandboxes import namespaces
from cluster.engine.system import linux

_TIMEOUT_S = 5.0
_LOOPBACK = ("127.0.0.1", "::1")
_SOCKETS_PER_THREAD = 16
_SPARE_S = 0.5
"""Spare sockets expire, because they would keep a deleted pod's namespace and routes alive."""


class Dialer:
    """Connects to ports inside the network namespace at `path`.

    A socket stays in the namespace in which a thread has created it. Starting that thread costs
    more than a whole connection, so each thread creates spare sockets.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._spares: dict[int, list[socket.socket]] = {socket.AF_INET: [], socket.AF_INET6: []}
        self._refilling = asyncio.Lock()

    async def connect(
        self, address: str, port: int, factory: ProtocolFactory
    ) -> tuple[asyncio.Transport, Any]:
        """Connect to loopback, or else to the pod's `address`. Raises OSError."""
        for host in _LOOPBACK:
            with contextlib.suppress(OSError):
                return await self._connect_to(host, port, factory)
        return await self._connect_to(address, port, factory)

    async def _connect_to(
        self, host: str, port: int, factory: ProtocolFactory
    ) -> tuple[asyncio.Transport, Any]:
        loop = asyncio.get_running_loop()
        connection = await self._take_socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await loop.sock_connect(connection, (host, port))
        except BaseException:
            connection.close()
            raise
        return await loop.create_connection(factory, sock=connection)

    async def _take_socket(self, family: int) -> socket.socket:
        async with self._refilling:
            if not self._spares[family]:
                sockets = await namespaces.apart(partial(_create_sockets, self._path, family))
                asyncio.get_running_loop().call_later(_SPARE_S, _close_all, sockets)
                self._spares[family] = sockets
            return self._spares[family].pop()


def _create_sockets(path: str, family: int) -> list[socket.socket]:
    linux.setns(path)
    sockets = [socket.socket(family) for _ in range(_SOCKETS_PER_THREAD)]
    for each in sockets:
        each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        each.setblocking(False)
    return sockets


def _close_all(sockets: list[socket.socket]) -> None:
    while sockets:
        sockets.pop().close()
