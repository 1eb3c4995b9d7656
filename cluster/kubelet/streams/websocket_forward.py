"""Port forwarding over plain WebSocket, with a data and an error channel for each port.

For the nth port, channel 2n carries data and channel 2n+1 carries errors. The server starts each
channel by sending the port number as two little-endian bytes. A channel cannot be closed separately
from the connection.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import struct
from collections.abc import Sequence

from actors.seams.clock import Clock
from actors.tasks import alongside
from cluster.kubelet.streams.port_forward import Dial, PodUnreachable, carry
from cluster.kubelet.streams.remote_command import PING_S
from cluster.streaming.link import Link
from cluster.streaming.websocket import Piece, WebSocket

PROTOCOLS = ("v4.channel.k8s.io", "v4.base64.channel.k8s.io")
PORTS_MAX = 64
_TEXT_BYTES_MAX = 1 << 20
_QUEUED = 4


class _Channel:
    def __init__(self, owner: WebSocketPortForward, number: int) -> None:
        self._owner, self._number = owner, number
        self.arrived: asyncio.Queue[bytes] = asyncio.Queue(_QUEUED)

    async def read(self) -> bytes:
        return await self.arrived.get()

    async def write(self, data: bytes) -> None:
        await self._owner.send(self._number, data)

    async def finish(self) -> None:
        """Do nothing, because this protocol has no half-close."""


class WebSocketPortForward:
    def __init__(
        self, link: Link, protocol: str, ports: Sequence[int], dial: Dial, clock: Clock
    ) -> None:
        self._base64 = "base64" in protocol
        self._socket = WebSocket(link)
        self._ports, self._dial, self._clock = ports, dial, clock
        self._channels = {2 * n: _Channel(self, 2 * n) for n in range(len(ports))}
        self._channel: int | None = None
        self._held = b""

    async def run(self) -> None:
        """Serve until the client disconnects or all ports have closed."""
        async with alongside(self._forward_all(), self._read(), self._pings()) as tasks:
            forwarding, reading, _ = tasks
            await asyncio.wait([reading, forwarding], return_when=asyncio.FIRST_COMPLETED)
            if forwarding.done():
                await self._socket.close()

    async def _forward_all(self) -> None:
        async with alongside(*map(self._forward, range(len(self._ports)))) as forwards:
            await asyncio.wait(forwards, return_when=asyncio.FIRST_EXCEPTION)

    async def _pings(self) -> None:
        with contextlib.suppress(ConnectionError):
            while True:
                await self._clock.sleep(PING_S)
                await self._socket.ping()

    async def _forward(self, index: int) -> None:
        port = struct.pack("<H", self._ports[index])
        await self.send(2 * index, port)
        await self.send(2 * index + 1, port)
        try:
            pod = await self._dial(self._ports[index])
        except PodUnreachable as refused:
            await self.send(2 * index + 1, str(refused).encode())
            return
        await carry(self._channels[2 * index], pod)

    async def _read(self) -> None:
        while (piece := await self._socket.receive()) is not None:
            await self._take(piece)

    async def _take(self, piece: Piece) -> None:
        data = piece.data
        if self._channel is None and data:
            self._channel, data = data[0], data[1:]
        if self._base64:
            self._held += data
            if len(self._held) > _TEXT_BYTES_MAX:
                raise ConnectionResetError("a message is too large")
            data = b""
            if piece.last and self._channel is not None:
                data, self._held = base64.b64decode(self._held), b""
                self._channel -= ord("0")
        if data and self._channel in self._channels:
            await self._channels[self._channel].arrived.put(data)
        if piece.last:
            self._channel = None

    async def send(self, channel: int, data: bytes) -> None:
        await self._socket.send_on_channel(channel, data, as_base64=self._base64)
