"""Forwards one request to a backend over a new connection."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any

from actors.seams import Seams
from actors.tasks import alongside
from cluster.apiserver.proxying import messages
from cluster.apiserver.proxying.answers import BackendError, pass_on
from cluster.client.timeouts import timeout
from cluster.http.client import connect, encode_request
from cluster.http.client_connection import Connection, ConnectionLost
from cluster.http.messages import Request, Response, chunk
from cluster.streaming.incoming import Incoming

CONNECT_TIMEOUT_S = 10.0
UPGRADE_TIMEOUT_S = 30.0


@dataclass(frozen=True)
class Backend:
    """A proxy backend. If `prefix` is set, redirects are rewritten to paths below that prefix."""

    host: str
    port: int
    tls: ssl.SSLContext | None = None
    prefix: str = ""

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"


async def forward(seams: Seams, request: Request, backend: Backend, target: str) -> Response | None:
    """Forward a request to a backend and return the response.

    Returns None if the response was streamed or the connection was upgraded. Raises BackendError
    only if nothing has been sent to the client.
    """
    connection = await _dial(seams, backend)
    try:
        async with alongside(*_send(request, connection, backend, target)):
            limit_s = UPGRADE_TIMEOUT_S if messages.upgrade_of(request.headers) else None
            status, answered = await _head(seams, request, connection, limit_s)
            return await pass_on(
                request, connection, status, answered, prefix=backend.prefix, host=backend.address
            )
    finally:
        connection.close()


async def _dial(seams: Seams, backend: Backend) -> Connection:
    connecting = connect(seams.network, backend.host, backend.port, backend.tls)
    try:
        async with timeout(seams.clock, CONNECT_TIMEOUT_S):
            return await connecting
    except TimeoutError:
        raise BackendError(f"dial tcp {backend.address}: i/o timeout") from None
    except ConnectionRefusedError as error:
        raise BackendError(f"dial tcp {backend.address}: connect: connection refused") from error
    except OSError as error:
        raise BackendError(f"dial tcp {backend.address}: {error}") from error


def _send(
    request: Request, connection: Connection, backend: Backend, target: str
) -> list[Coroutine[Any, Any, None]]:
    """Send the request. Return a coroutine that forwards the body, if the body is streamed."""
    headers = messages.request_headers(request)
    body = request.body_stream
    length = request.headers.get("content-length", "")
    if body is not None:
        headers |= {"content-length": length} if length else {"transfer-encoding": "chunked"}
    whole_body = request.body if body is None else None
    try:
        sent = encode_request(request.method, target, backend.address, headers.items(), whole_body)
        connection.send(sent)
    except (ConnectionLost, ValueError) as error:
        raise BackendError(str(error)) from error
    return [] if body is None else [_send_body(body, connection, chunked=not length)]


async def _send_body(body: Incoming, connection: Connection, *, chunked: bool) -> None:
    """Forward the body until it is complete, the backend stops reading or the client leaves."""
    try:
        while data := await body.read():
            await connection.write(chunk(data) if chunked else data)
        if chunked:
            await connection.write(b"0\r\n\r\n")
    except ConnectionLost:
        return
    except ConnectionError:
        connection.close()


async def _head(
    seams: Seams, request: Request, connection: Connection, limit_s: float | None
) -> tuple[int, dict[str, str]]:
    """Wait for the response head until the client disconnects or `limit_s` has passed."""
    limits = [] if limit_s is None else [seams.clock.sleep(limit_s)]
    left = [] if request.closed is None else [request.closed]
    async with alongside(connection.head()) as [answer], alongside(*limits) as over:
        await asyncio.wait([answer, *over, *left], return_when=asyncio.FIRST_COMPLETED)
        if not answer.done():
            raise BackendError("the backend did not respond in time")
        try:
            head: tuple[int, dict[str, str]] = answer.result()
        except ConnectionLost as error:
            raise BackendError(str(error)) from error
        return head
