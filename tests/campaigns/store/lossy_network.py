"""Real sockets whose outgoing links can be cut, as by a switch that drops packets.

A cut is silent: connections stay open, sent data is queued and new connections hang. When the link
heals, queued data arrives late, as with TCP. Incoming links are cut by their senders.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Iterable
from typing import Any, cast

from actors.injection.links import Relay
from actors.seams.network import ProtocolFactory, SystemNetwork

Address = tuple[str, int]


class CuttableNetwork(SystemNetwork):
    """See `actors.seams.network.Network`. Cuts concern connections that this side opens."""

    def __init__(self) -> None:
        self._cut: set[Address] = set()
        self._links: dict[_Link, None] = {}
        self._changed = asyncio.Event()

    def cut(self, addresses: Iterable[Address], *, reset: bool = False) -> None:
        """Cut exactly these links; an empty list heals all. `reset` also aborts their
        connections.
        """
        self._cut = set(addresses)
        for link in list(self._links):
            link.set_cut(link.address in self._cut)
            if reset and link.address in self._cut:
                link.abort()
        self._changed.set()

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        while (host, port) in self._cut:
            self._changed.clear()
            await self._changed.wait()
        link = _Link((host, port), cast(asyncio.Protocol, factory()), self._links)
        await super().connect(host, port, lambda: link, tls=tls, server_name=server_name)
        return cast(asyncio.Transport, link), link.protocol


class _Link(Relay):
    def __init__(
        self, address: Address, protocol: asyncio.Protocol, links: dict[_Link, None]
    ) -> None:
        super().__init__(protocol)
        self.address, self._links = address, links
        self._cut = False
        self._waiting = bytearray()

    def set_cut(self, cut: bool) -> None:
        self._cut = cut
        if not cut and self._waiting:
            self._transport.write(bytes(self._waiting))
            self._waiting.clear()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._links[self] = None
        super().connection_made(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        self._links.pop(self, None)
        super().connection_lost(exc)

    def write(self, data: bytes) -> None:
        if self._cut:
            self._waiting += data
        else:
            self._transport.write(data)

    def get_write_buffer_size(self) -> int:
        return len(self._waiting) + self._transport.get_write_buffer_size()
