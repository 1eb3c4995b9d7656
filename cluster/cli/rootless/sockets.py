"""Connections into a cluster's namespaces from a process that stays outside.

A socket belongs to the network namespace in which it was created. A helper process therefore
creates sockets inside and passes them out, and the receiver can connect them from any namespace.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
import subprocess
import sys
from typing import Any

from actors.seams.network import Listener, ProtocolFactory, SystemNetwork
from cluster.rootless.namespaces import Namespaces

_SERVE = """
import os, socket
with socket.socket(fileno=0) as asking:
    while kind := asking.recv(1):
        with socket.socket(type=kind[0]) as made:
            socket.send_fds(asking, [b"."], [made.fileno()])
"""


class InsideNetwork(SystemNetwork):
    """A network that listens on the host and connects inside the namespaces."""

    def __init__(self, namespaces: Namespaces) -> None:
        self._asking, theirs = socket.socketpair()
        words = [*namespaces.network_command, sys.executable, "-I", "-S", "-c", _SERVE]
        with theirs:
            subprocess.Popen(words, stdin=theirs.fileno(), cwd="/")

    async def listen(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        reuse_port: bool = False,
    ) -> Listener:
        """Listen without port sharing, so that another cluster sees that the port is in use."""
        return await super().listen(host, port, factory, tls=tls)

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        loop, made = asyncio.get_running_loop(), self._make(socket.SOCK_STREAM)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            await loop.sock_connect(made, (host, port))
            name = (server_name or host) if tls else None
            return await loop.create_connection(factory, sock=made, ssl=tls, server_hostname=name)
        except BaseException:
            made.close()
            raise

    async def listen_udp(
        self, host: str, port: int, factory: ProtocolFactory, *, reuse_port: bool = False
    ) -> asyncio.DatagramTransport:
        """Open a UDP socket on the host.

        Port 0 requests a client socket for reaching a backend, which is created inside the
        namespaces instead.
        """
        if port:
            return await super().listen_udp(host, port, factory)
        loop, made = asyncio.get_running_loop(), self._make(socket.SOCK_DGRAM)
        transport, _ = await loop.create_datagram_endpoint(factory, sock=made)
        return transport

    def _make(self, kind: socket.SocketKind) -> socket.socket:
        """Get a new socket from the helper process inside the namespaces.

        This blocks only briefly, because the helper either responds immediately or has exited.
        """
        self._asking.send(bytes([kind]))
        data, descriptors, _, _ = socket.recv_fds(self._asking, 1, 1)
        if not data:
            raise ConnectionError("the cluster's namespaces are gone")
        made = socket.socket(fileno=descriptors[0])
        made.setblocking(False)
        return made
