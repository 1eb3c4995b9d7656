"""Watches over a WebSocket. Each event is one message: text for JSON, binary for protobuf."""

from __future__ import annotations

import asyncio
import base64
from collections import deque
from collections.abc import Awaitable, Callable, Iterator

from actors.tasks import alongside
from cluster.apiserver.handlers import sockets
from cluster.http.messages import Request, Stream, chunk
from cluster.streaming.websocket import WebSocket

BASE64 = "base64.binary.k8s.io"
HELD_BYTES = 256 * 1024
"""Reading from the cache pauses while this much is waiting for the client."""
PREFIX_BYTES = 4
"""Size of the length prefix of a protobuf event. WebSocket messages omit it."""


async def serve(request: Request, run: Callable[[Stream], Awaitable[None]], binary: bool) -> None:
    """Upgrade the request to a WebSocket and run the watch `run` on it.

    Returns when the watch finishes or the client disconnects. Raises ApiError (400) for an invalid
    handshake, or ConnectionError.
    """
    link, protocol = sockets.accept(request, (BASE64,))
    socket = WebSocket(link)
    stream = SocketStream(socket, link.abort, _Form(binary, protocol == BASE64))
    try:
        await sockets.while_open(socket, link, stream.follow(run))
    finally:
        stream.end()


class _Form:
    """The encoding of a watch's WebSocket messages."""

    def __init__(self, binary: bool, encoded: bool) -> None:
        self._binary, self._encoded = binary, encoded

    async def send(self, socket: WebSocket, event: bytes) -> None:
        data = event[PREFIX_BYTES:] if self._binary else event
        if self._encoded:
            await socket.send_text(base64.b64encode(data))
        elif self._binary:
            await socket.send(data)
        else:
            await socket.send_text(data)


class SocketStream:
    """A `messages.Stream` that converts the shared HTTP chunks to WebSocket messages."""

    def __init__(self, socket: WebSocket, abort: Callable[[], None], form: _Form) -> None:
        self._socket, self._form = socket, form
        self.abort = abort
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting: deque[bytes] = deque()
        self._held_bytes = 0
        self._callbacks: list[Callable[[], None]] = []
        self._work = asyncio.Event()
        self._idle = asyncio.Event()
        self._idle.set()

    async def follow(self, run: Callable[[Stream], Awaitable[None]]) -> None:
        """Run the watch `run`, send its output to the socket, and flush when it returns.

        Raises ConnectionError if the client disconnects.
        """
        async with alongside(self._send(), run(self)) as [sending, writing]:
            try:
                await asyncio.wait([sending, writing], return_when=asyncio.FIRST_COMPLETED)
                if writing.done():
                    writing.result()
                    await self.drain()
                    await self._socket.close()
            finally:
                self.end()

    async def _send(self) -> None:
        while True:
            await self._work.wait()
            while self._waiting:
                event = self._waiting.popleft()
                await self._form.send(self._socket, event)
                self._held_bytes -= len(event)
            self._work.clear()
            self._idle.set()
            for callback in list(self._callbacks):
                callback()

    def end(self) -> None:
        """Mark the stream as closed."""
        if not self.closed.done():
            self.closed.set_result(None)

    # ---- as a stream

    @property
    def writable(self) -> bool:
        return self._held_bytes < HELD_BYTES

    def on_writable(self, callback: Callable[[], None]) -> None:
        self._callbacks.append(callback)

    def write(self, data: bytes) -> None:
        self.write_chunks(chunk(data))

    def write_chunks(self, framed: bytes) -> None:
        for event in unframed(framed):
            self._waiting.append(event)
            self._held_bytes += len(event)
        self._idle.clear()
        self._work.set()

    async def drain(self) -> None:
        async with alongside(self._idle.wait()) as idle:
            await asyncio.wait([*idle, self.closed], return_when=asyncio.FIRST_COMPLETED)
        if self.closed.done():
            raise ConnectionResetError("the client disconnected")


def unframed(framed: bytes) -> Iterator[bytes]:
    """Yield the payloads of chunks that were framed by `messages.chunk`."""
    start = 0
    while start < len(framed):
        end = framed.index(b"\r\n", start)
        size = int(framed[start:end], 16)
        yield framed[end + 2 : end + 2 + size]
        start = end + 2 + size + 2
