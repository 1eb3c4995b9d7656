"""One call of gRPC: messages and a status on a stream of HTTP/2."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Any
from urllib.parse import quote

from raftstore.grpc_server import frames
from raftstore.grpc_server.connection import Connection
from raftstore.grpc_server.frames import Violation
from raftstore.grpc_server.headers import Headers, block
from raftstore.grpc_server.messages import Messages, framed
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.grpc_server.stream import WINDOW_BYTES, Stream

MAX_TEXT = 1000
MAX_RESPONSE_BYTES = (1 << 31) - 1
_PLAIN = "".join(map(chr, range(0x20, 0x7F))).replace("%", "")
_HEAD = {":status": "200", "content-type": "application/grpc"}
_OPENED = block(_HEAD)
_OK = block({"grpc-status": "0"})


class Call(Stream):
    """Messages are kept until they are asked for, as many as flow control allows."""

    __slots__ = ("_ended", "_failure", "_messages", "_news", "_opened", "_room", "headers", "task")

    def __init__(self, connection: Connection, number: int, headers: Headers) -> None:
        super().__init__(connection, number)
        self.headers = headers
        self.task: asyncio.Task[Any] | None = None
        """Cancelled if the client gives up."""
        self._messages = Messages()
        self._ended = self._opened = False
        self._failure: CallFailed | None = None
        self._news, self._room = asyncio.Event(), asyncio.Event()

    # ---- for the service

    async def request(self) -> bytes:
        """The next message. Raises CallFailed, also if there is none."""
        while not (self._messages or self._ended):
            await _next(self._news)
        if not self._messages:
            raise self._failure or CallFailed(StatusCode.INTERNAL, "a request without a message")
        message, size_bytes = self._messages.take()
        self.took(size_bytes)
        return message

    async def requests(self) -> AsyncIterator[bytes]:
        """All messages. Raises CallFailed."""
        while True:
            while not (self._messages or self._ended):
                await _next(self._news)
            if not self._messages and self._failure is None:
                return
            yield await self.request()

    async def answer(self, message: bytes) -> None:
        """Returns once the client has taken it."""
        await self._send_part(framed(message))

    async def answer_in_parts(self, size_bytes: int, parts: AsyncIterator[bytes]) -> None:
        """Send one message of this size. Each part is produced after the client took the last."""
        if size_bytes > MAX_RESPONSE_BYTES:
            sizes = f"{size_bytes} vs. {MAX_RESPONSE_BYTES}"
            text = f"grpc: trying to send message larger than max ({sizes})"
            raise CallFailed(StatusCode.RESOURCE_EXHAUSTED, text)
        await self._send_part(b"\0" + size_bytes.to_bytes(4))
        async for part in parts:
            await self._send_part(part)

    async def _send_part(self, data: bytes) -> None:
        if not self._opened:
            self._opened = True
            self.open(_OPENED)
        self.send(data)
        while self.unsent:
            await _next(self._room)

    def close(self, code: StatusCode = StatusCode.OK, text: str = "") -> None:
        if self.gone:
            return
        if self._opened and not code:
            self.finish(_OK)
            return
        status = {"grpc-status": str(int(code)), "grpc-message": quote(text[:MAX_TEXT], _PLAIN)}
        self.finish(block(status if self._opened else _HEAD | status))

    def show(self, status: HTTPStatus, page: bytes) -> None:
        """The answer to a request that is none of gRPC."""
        self.open(block({":status": str(status.value), "content-type": "application/json"}))
        self.send(page)
        self.finish(b"")

    # ---- for the connection

    def aborted(self) -> None:
        if self.task is not None:
            self.task.cancel()

    def drained(self) -> None:
        self._room.set()
        super().drained()

    def received(self, data: bytes, ended: bool) -> None:
        self._ended = ended
        try:
            self._messages.add(data)
        except CallFailed as error:
            self._failure, self._ended = error, True
        if self._messages.held_bytes > WINDOW_BYTES:
            raise Violation(frames.FLOW_CONTROL_ERROR, "more data than allowed")
        self._news.set()


async def _next(event: asyncio.Event) -> None:
    event.clear()
    await event.wait()
