"""The request and response types of the kubelet's handlers, on top of `cluster.http`."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from actors.tasks import Tasks, alongside
from cluster.http import messages
from cluster.http.connection import TURN_BYTES
from cluster.streaming.link import Link

log = logging.getLogger(__name__)

T = TypeVar("T")


@dataclass(frozen=True)
class Request:
    """An HTTP request. `query` holds the last value of each parameter, and `values` holds all.

    Header names are in lower case, and repeated headers are joined with commas.
    """

    method: str
    path: str
    query: dict[str, str]
    peer: Mapping[str, Any] | None = None
    """The client certificate, as `ssl.getpeercert` returns it."""
    headers: Mapping[str, str] = field(default_factory=dict)
    values: Mapping[str, list[str]] = field(default_factory=dict)
    body: bytes = b""


@dataclass(frozen=True)
class Response:
    """A response whose `body` is streamed in chunks."""

    status: int
    body: AsyncIterator[bytes]
    content_type: str = "text/plain"
    headers: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class Upgrade:
    """A response that upgrades the connection to another protocol.

    `run` is called with the connection, which is closed when `run` returns.
    """

    headers: Mapping[str, str]
    run: Callable[[Link], Awaitable[None]]


AnyResponse = Response | Upgrade | messages.Response
"""Only the last type leaves the connection open for further requests."""
Handler = Callable[[Request], Awaitable[AnyResponse]]


async def once(data: bytes) -> AsyncIterator[bytes]:
    """Yield a complete body. Other tasks run between the pieces of a large one."""
    for start in range(0, len(data), TURN_BYTES):
        if start:
            await asyncio.sleep(0)
        yield data[start : start + TURN_BYTES]


class HandlerAdapter:
    """Adapts a handler to `HttpListener`, and cancels it when the client disconnects."""

    def __init__(self, handler: Handler, tasks: Tasks) -> None:
        """Wrap a handler. Its unexpected errors are reported through `tasks`."""
        self._handler, self._tasks = handler, tasks

    async def __call__(self, given: messages.Request) -> messages.Response | None:
        answer = await _while_connected(given, self._answer(given))
        if isinstance(answer, messages.Response):
            return answer
        if isinstance(answer, Upgrade):
            await self._upgrade(given, answer)
        elif answer is not None:
            await _while_connected(given, _send(given, answer))
        return None

    async def _answer(self, given: messages.Request) -> AnyResponse:
        query = {name: values[-1] for name, values in given.query.items()}
        peer, headers = given.peer_certificate, given.headers
        request = Request(given.method, given.path, query, peer, headers, given.query, given.body)
        try:
            return await self._handler(request)
        except Exception as error:
            self._tasks.failed("kubelet request", error, request.path)
            return Response(500, once(b"internal error\n"))

    async def _upgrade(self, given: messages.Request, answer: Upgrade) -> None:
        """Upgrade the connection and run the new protocol.

        A disconnect does not cancel the protocol handler, which stops cleanly when it sees the
        connection close.
        """
        assert given.take_over is not None
        link = None
        try:
            link = given.take_over(answer.headers)
            await answer.run(link)
        except (ConnectionError, TimeoutError) as error:
            log.info("%s: the stream was interrupted: %r", given.path, error)
        except Exception as error:
            self._tasks.failed("kubelet stream", error, given.path)
        finally:
            if link is not None:
                link.close()


async def _while_connected(request: messages.Request, work: Awaitable[T]) -> T | None:
    """Await `work`, or return None if the client disconnects first."""
    assert request.closed is not None
    async with alongside(work) as [task]:
        await asyncio.wait([task, request.closed], return_when=asyncio.FIRST_COMPLETED)
        found: T | None = task.result() if task.done() else None
        return found


async def _send(request: messages.Request, answer: Response) -> None:
    headers = {"Content-Type": answer.content_type, **answer.headers, "Connection": "close"}
    stream = request.open_stream(answer.status, headers)
    try:
        with contextlib.suppress(ConnectionError):
            async for data in answer.body:
                stream.write(data)
                await stream.drain()
    finally:
        with contextlib.suppress(RuntimeError):
            await answer.body.aclose()  # type: ignore[attr-defined]
