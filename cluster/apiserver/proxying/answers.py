"""Relays a backend's response, or an upgraded connection, to the client."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from functools import partial

from cluster.apiserver.proxying import messages, pages
from cluster.http.client_connection import SWITCHING, Connection, ConnectionLost
from cluster.http.messages import Request, Response
from cluster.streaming.link import relay

WHOLE_BYTES = 64 * 1024
"""Responses up to this size are buffered so that they keep their Content-Length."""


class BackendError(Exception):
    """The backend was unreachable, or closed the connection before it had responded."""


async def pass_on(
    request: Request,
    connection: Connection,
    status: int,
    answered: Mapping[str, str],
    *,
    prefix: str = "",
    host: str = "",
) -> Response | None:
    """Relay a backend's response after its headers have been read. The connection stays open.

    Returns None if the response was streamed or the connection was upgraded. For `prefix` and
    `host`, see `messages.answer_headers`. Raises BackendError only if nothing has been sent to the
    client.
    """
    if status == SWITCHING:
        await _switch(request, connection, answered)
        return None
    headers = messages.answer_headers(answered, prefix, host)
    content_type = answered.get("content-type", "")
    length = answered.get("content-length", "")
    if request.method == "HEAD" or status in (204, 304):
        headers |= {"Content-Length": length} if length else {}
        return Response(status, b"", content_type, headers)
    page = bool(prefix) and content_type.partition(";")[0].strip() == "text/html"
    known = length.isdigit() and int(length) <= WHOLE_BYTES
    body = await _read(connection, pages.MAX_BYTES if page else WHOLE_BYTES if known else 0)
    if (not known and not page) or len(body) > pages.MAX_BYTES:
        headers["Content-Type"] = content_type
        await _stream(request, connection, status, headers, body)
        return None
    if page:
        links = partial(messages.through, prefix=prefix, host=host)
        encoding = answered.get("content-encoding", "")
        body = await asyncio.to_thread(pages.rewritten, body, encoding, links)
    return Response(status, body, content_type, headers, passed_on=True)


async def _switch(request: Request, connection: Connection, answered: Mapping[str, str]) -> None:
    """Relay raw bytes until either side closes the connection."""
    headers = {"Connection": "Upgrade", "Upgrade": answered.get("upgrade", "")}
    headers |= messages.answer_headers(answered, "", "")
    assert request.take_over is not None
    with contextlib.suppress(ConnectionError):  # the client has disconnected
        await relay(request.take_over(headers), connection.upgraded())


async def _read(connection: Connection, most_bytes: int) -> bytes:
    """Read the whole body, or only its start if it exceeds `most_bytes`."""
    body = b""
    try:
        while len(body) <= most_bytes and most_bytes and (piece := await connection.chunk()):
            body += piece
    except ConnectionLost as error:
        raise BackendError(str(error)) from error
    return body


async def _stream(
    request: Request,
    connection: Connection,
    status: int,
    headers: Mapping[str, str],
    begun: bytes,
) -> None:
    """Stream the body to the client. `begun` is the part that was already read."""
    stream = request.open_stream(status, headers)

    def client_left(_: asyncio.Future[None]) -> None:
        connection.close()

    stream.closed.add_done_callback(client_left)
    try:
        stream.write(begun)
        while piece := await connection.chunk():
            stream.write(piece)
            await stream.drain()
    except (ConnectionLost, ConnectionError):
        stream.abort()  # a final chunk would hide the truncation
    finally:
        stream.closed.remove_done_callback(client_left)
