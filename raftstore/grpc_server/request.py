"""The request interface for handlers, which is the same for HTTP/1.1 and HTTP/2."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from raftstore.grpc_server.headers import Headers
from raftstore.grpc_server.limits import ClientConnection

TEXT = {"content-type": "text/plain; charset=utf-8"}
JSON = {"content-type": "application/json"}


class Request:
    """An HTTP request and its response.

    The names in `headers` are lower-case. The pseudo-headers `:method` and `:path` are present for
    HTTP/1.1 too.
    """

    __slots__ = ("_news", "body", "connection", "ended", "gone", "headers", "started", "task")

    def __init__(self, connection: ClientConnection, headers: Headers) -> None:
        self.connection, self.headers = connection, headers
        self.body = bytearray()
        """The bytes that were received and not yet taken."""
        self.ended = False
        """The client has sent the whole body."""
        self.started = False
        """The response headers were sent."""
        self.gone = False
        """The response is complete or the client has left. Further output is discarded."""
        self.task: asyncio.Task[Any] | None = None
        self._news: asyncio.Event | None = None

    # ---- for the handler

    async def read_more(self) -> None:
        """Allow the client to send more of the request body, and wait for more data or its end."""
        self._news = self._news or asyncio.Event()
        await next_signal(self._news)

    def take(self, size_bytes: int) -> bytes:
        """Remove and return up to `size_bytes` bytes from the start of the buffered body."""
        taken = bytes(self.body[:size_bytes])
        del self.body[:size_bytes]
        self.connection.hold(-len(taken))
        return taken

    def start(self, status: HTTPStatus, headers: Mapping[str, str]) -> None:
        """Send the response headers."""
        raise NotImplementedError

    async def write(self, data: bytes) -> None:
        """Send a part of the response body, and wait while the client is not reading."""
        raise NotImplementedError

    def end(self) -> None:
        """Complete the response."""
        raise NotImplementedError

    def abort(self) -> None:
        """Abort the response, so that the client does not treat it as complete."""
        raise NotImplementedError

    async def respond(self, status: HTTPStatus, headers: Mapping[str, str], body: bytes) -> None:
        self.start(status, {**headers, "content-length": str(len(body))})
        if self.headers.get(b":method") != b"HEAD":
            await self.write(body)
        self.end()

    # ---- for the connection

    def received(self, data: bytes, ended: bool) -> None:
        self.body += data
        self.connection.hold(len(data))
        self.ended = ended
        if self._news is not None:
            self._news.set()

    def release(self) -> None:
        """Free the buffers immediately, because the cyclic garbage collector rarely runs in this
        process.
        """
        self.gone = True
        self.connection.hold(-len(self.body))
        self.body.clear()

    def cancel_handler(self) -> None:
        task, self.task = self.task, None  # A cancelled task's traceback refers to the request.
        if task is not None:
            task.cancel()


async def next_signal(event: asyncio.Event) -> None:
    event.clear()
    await event.wait()
