"""The network interface, based on asyncio transports and protocols so that it can be simulated."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import ssl
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from actors.seams import steering

ProtocolFactory = Callable[[], asyncio.BaseProtocol]
_ATTEMPT_DELAY_S = 0.25
TLS_ACCEPTS_PER_TURN = 8
"""uvloop accepts one connection per descriptor in each turn of the event loop. A saturated server
takes only a few turns per second, so its new clients would wait for seconds or time out."""


def family_of(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def is_address(host: str) -> bool:
    """Return whether `host` is an IP address rather than a name."""
    try:
        socket.inet_pton(family_of(host), host)
    except (OSError, ValueError):
        return False
    return True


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


def send_datagram(transport: asyncio.DatagramTransport, data: bytes, to: tuple[str, int]) -> None:
    """Send a datagram, including an empty one, which uvloop and Python before 3.13 would drop."""
    if data or transport.is_closing() or (sock := transport.get_extra_info("socket")) is None:
        transport.sendto(data, to)
        return
    with contextlib.suppress(OSError), socket.fromfd(sock.fileno(), sock.family, sock.type) as copy:
        copy.sendto(data, to)


class _ServerListener:
    def __init__(self, server: asyncio.Server) -> None:
        self._server = server
        self.duplicates: list[asyncio.Server] = []
        self.port: int = server.sockets[0].getsockname()[1]

    async def close(self) -> None:
        for server in (self._server, *self.duplicates):
            server.close()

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
        loop = asyncio.get_running_loop()
        server = await loop.create_server(
            factory,
            host,
            port,
            ssl=tls,
            reuse_address=True,
            reuse_port=reuse_port or None,
            backlog=self.backlog,
        )
        listener = _ServerListener(server)
        try:
            for own in [*server.sockets] * (TLS_ACCEPTS_PER_TURN - 1 if tls else 0):
                copy = socket.fromfd(own.fileno(), own.family, own.type, own.proto)
                listener.duplicates.append(
                    await loop.create_server(factory, sock=copy, ssl=tls, backlog=self.backlog)
                )
        except BaseException:
            await listener.close()
            raise
        return listener

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        loop, name = asyncio.get_running_loop(), (server_name or host) if tls else None
        if self.is_direct(host, port):
            opening = loop.create_connection(factory, host, port, ssl=tls, server_hostname=name)
        else:
            connected = await self._dial(
                [host] if is_address(host) else await self.resolve(host), port
            )
            opening = loop.create_connection(factory, sock=connected, ssl=tls, server_hostname=name)
        transport, protocol = await opening
        sock = transport.get_extra_info("socket")
        if sock is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return transport, protocol

    def is_direct(self, host: str, port: int) -> bool:
        """Return whether a connection needs neither `resolve` nor `socket_for`."""
        return is_address(host)

    async def resolve(self, name: str) -> list[str]:
        """Return the addresses of a host name. Raises OSError."""
        entries = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
        return [str(entry[4][0]) for entry in entries]

    async def socket_for(self, address: str, port: int) -> socket.socket:
        """Return a new TCP socket that can connect to an address."""
        return socket.socket(family_of(address))

    async def _dial(self, addresses: Sequence[str], port: int) -> socket.socket:
        """Connect to the first address that responds, starting attempts in turn (RFC 8305)."""
        loop, untried = asyncio.get_running_loop(), list(addresses)
        attempts: list[socket.socket] = []
        finished: asyncio.Queue[socket.socket] = asyncio.Queue()
        error = OSError(errno.EHOSTUNREACH, "the host has no address")

        def finish(attempt: socket.socket) -> None:
            loop.remove_writer(attempt.fileno())
            finished.put_nowait(attempt)

        try:
            while untried or attempts:
                if untried:
                    try:
                        attempts.append(attempt := await self._start_attempt(untried.pop(0), port))
                    except OSError as failure:
                        error = failure
                        continue
                    loop.add_writer(attempt.fileno(), finish, attempt)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_ATTEMPT_DELAY_S if untried else None):
                        attempts.remove(attempt := await finished.get())
                    if not (code := attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)):
                        return attempt
                    attempt.close()
                    error = OSError(code, os.strerror(code))
            raise error
        finally:
            for attempt in attempts:
                loop.remove_writer(attempt.fileno())
                attempt.close()

    async def _start_attempt(self, address: str, port: int) -> socket.socket:
        attempt = await self.socket_for(address, port)
        attempt.setblocking(False)
        if (code := attempt.connect_ex((address, port))) not in (0, errno.EINPROGRESS):
            attempt.close()
            raise OSError(code, os.strerror(code))
        return attempt

    async def listen_udp(
        self, host: str, port: int, factory: ProtocolFactory, *, reuse_port: bool = False
    ) -> asyncio.DatagramTransport:
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(
            factory,
            local_addr=(host, port),
            reuse_port=reuse_port or None,
        )
        return transport
