"""Datagram transports that present cluster addresses to a node's components."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, cast

from actors.seams.network import send_datagram
from cluster.translation.addresses import Address, NodeMap

_BUFFERED_BYTES_MAX = 1 << 18


class Translated(asyncio.DatagramProtocol):
    """Sits between a real UDP socket and a protocol that exchanges datagrams with local pods."""

    def __init__(self, node: NodeMap, protocol: asyncio.BaseProtocol) -> None:
        self._node, self._protocol = node, cast(asyncio.DatagramProtocol, protocol)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        real = cast(asyncio.DatagramTransport, transport)

        def send(data: bytes, to: Address) -> None:
            send_datagram(real, data, self._node.to_real(to) if self._node.serves(to) else to)

        self.transport = _Transport(real, send)
        self._protocol.connection_made(self.transport)

    def datagram_received(self, data: bytes, addr: Any) -> None:
        self._protocol.datagram_received(data, self._node.from_real(addr))


class Tunnel(asyncio.Protocol):
    """Exchanges length-prefixed datagrams with one peer over a relay connection."""

    def __init__(self, peer: Address, protocol: asyncio.DatagramProtocol) -> None:
        self._peer, self._protocol, self._buffer = peer, protocol, bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        stream = cast(asyncio.Transport, transport)

        def send(data: bytes, _to: Address) -> None:
            if stream.get_write_buffer_size() < _BUFFERED_BYTES_MAX:
                stream.write(len(data).to_bytes(2) + data)

        self.transport = _Transport(stream, send)

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) >= (end := 2 + int.from_bytes(self._buffer[:2])):
            self._protocol.datagram_received(bytes(self._buffer[2:end]), self._peer)
            del self._buffer[:end]

    def connection_lost(self, exc: Exception | None) -> None:
        self._protocol.connection_lost(exc)


class _Transport(asyncio.DatagramTransport):
    def __init__(self, real: asyncio.BaseTransport, send: Callable[[bytes, Address], None]) -> None:
        super().__init__()
        self._real, self._send = real, send

    def sendto(self, data: Any, addr: Any = None) -> None:
        if not self.is_closing():
            self._send(data, addr)

    def is_closing(self) -> bool:
        return self._real.is_closing()

    def close(self) -> None:
        self._real.close()
