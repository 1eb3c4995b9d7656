"""A request and its response on an HTTP/2 stream."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Mapping
from http import HTTPStatus

from raftstore.grpc_server import frames
from raftstore.grpc_server.flow import Outflow
from raftstore.grpc_server.headers import Headers, block
from raftstore.grpc_server.limits import ClientConnection
from raftstore.grpc_server.request import Request, next_signal

WINDOW_BYTES = frames.FIRST_WINDOW_BYTES
"""How much a client may send on a stream before the handler asks for it."""


class StreamConnection(ClientConnection, ABC):
    """The operations of an HTTP/2 connection that its streams use."""

    outflow: Outflow
    large_messages: asyncio.Semaphore

    @abstractmethod
    def write_headers(self, number: int, flags: int, block: bytes) -> None: ...

    @abstractmethod
    def end(self, stream: Stream, trailers: bytes) -> None: ...

    @abstractmethod
    def respond(self, stream: Stream, head: bytes, data: bytes, trailers: bytes) -> None: ...

    @abstractmethod
    def reset(self, number: int, code: int) -> None: ...


class Stream(Request):
    __slots__ = ("_room", "_trailers", "id", "receive_window", "unsent", "window")
    connection: StreamConnection

    def __init__(self, connection: StreamConnection, number: int, headers: Headers) -> None:
        super().__init__(connection, headers)
        self.id = number
        self.window = connection.outflow.stream_window
        self.receive_window = WINDOW_BYTES
        self.unsent = bytearray()
        self._trailers: bytes | None = None
        self._room: asyncio.Event | None = None

    async def read_more(self, size_bytes: int = WINDOW_BYTES) -> None:
        if self.receive_window < size_bytes // 2 and not self.gone:
            self.connection.write(frames.widen(self.id, size_bytes - self.receive_window))
            self.receive_window = size_bytes
        await super().read_more()

    def start(self, status: HTTPStatus, headers: Mapping[str, str]) -> None:
        self.open(block({":status": str(status.value), **headers}))

    async def write(self, data: bytes) -> None:
        self.send(data)
        while self.unsent:
            self._room = self._room or asyncio.Event()
            await next_signal(self._room)

    def end(self) -> None:
        self.finish(b"")

    def abort(self) -> None:
        if not self.gone:
            self.connection.reset(self.id, frames.INTERNAL_ERROR)

    def open(self, header_block: bytes) -> None:
        self.started = True
        if not self.gone:
            self.connection.write_headers(self.id, 0, header_block)

    def send(self, data: bytes) -> None:
        if not self.gone:
            self.connection.outflow.send(self, data)

    def finish(self, trailers: bytes) -> None:
        """End the response with these trailers once all data is sent."""
        self._trailers = trailers
        if not self.unsent:
            self.drained()

    def drained(self) -> None:
        if self._room is not None:
            self._room.set()
        if self._trailers is not None and not self.gone:
            self.connection.end(self, self._trailers)
