"""The network interface, based on asyncio transports and protocols so that it can be simulated."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable
from typing import Any, Protocol

from actors.seams import steering

ProtocolFactory = Callable[[], asyncio.BaseProtocol]


class Listener(Protocol):
    @property
    def port(self) -> int: ...

    async def close(self) -> None:
        """Stop accepting connections. Existing connections stay open."""
        ...

    def steer(self, *, to_one: bool) -> None:
        """Choose whether new connections go to one listener or to all listeners that share the
        port.
        """
        ...


class Network(Protocol):
    async def listen(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        reuse_port: bool = False,
    ) -> Listener:
        """Listen for TCP connections.

        Port 0 selects a free port. Raises OSError if the port is in use.
        """
        ...

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        """Open a TCP connection. Raises OSError (ConnectionError, ssl.SSLError) on failure."""
        ...

    async def listen_udp(
        self, host: str, port: int, factory: ProtocolFactory, *, reuse_port: bool = False
    ) -> asyncio.DatagramTransport:
        """Receive datagrams on `host:port`."""
        ...


class _ServerListener:
    def __init__(self, server: asyncio.Server) -> None:
        self._server = server
        self.port: int = server.sockets[0].getsockname()[1]

    async def close(self) -> None:
        self._server.close()

    def steer(self, *, to_one: bool) -> None:
        steering.steer(self._server.sockets[0], to_one=to_one)


class SystemNetwork:
    """The real sockets of this host."""

    backlog = 1024

    async def listen(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        reuse_port: bool = False,
    ) -> Listener:
        server = await asyncio.get_running_loop().create_server(
            factory,
            host,
            port,
            ssl=tls,
            reuse_address=True,
            reuse_port=reuse_port or None,
            backlog=self.backlog,
        )
        return _ServerListener(server)

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        transport, protocol = await asyncio.get_running_loop().create_connection(
            factory, host, port, ssl=tls, server_hostname=server_name if tls else None
        )
        sock = transport.get_extra_info("socket")
        if sock is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return transport, protocol

    async def listen_udp(
        self, host: str, port: int, factory: ProtocolFactory, *, reuse_port: bool = False
    ) -> asyncio.DatagramTransport:
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            factory,
            local_addr=(host, port),
            reuse_port=reuse_port or None,
        )
        return transport
