"""Serves streamed responses over WebSockets: the handshake, and cleanup when the client leaves."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine, Sequence
from typing import Any

from actors.tasks import alongside
from cluster.http.messages import Request
from cluster.machinery import status
from cluster.streaming import websocket
from cluster.streaming.link import Link
from cluster.streaming.websocket import HandshakeRefused, WebSocket


def accept(request: Request, protocols: Sequence[str]) -> tuple[Link, str]:
    """Upgrade the connection, and return it with the subprotocol ("" if none was requested).

    Raises ApiError (400) for an invalid handshake, and ConnectionError.
    """
    try:
        protocol = websocket.negotiate(request.headers, protocols)
        headers = websocket.accept_headers(request.headers, protocol)
    except HandshakeRefused as error:
        raise status.bad_request(str(error)) from error
    assert request.take_over is not None
    return request.take_over(headers), protocol


async def while_open(socket: WebSocket, link: Link, work: Coroutine[Any, Any, None]) -> None:
    """Run `work` until it finishes or the client disconnects, then close the connection."""
    try:
        async with alongside(work, _until_closed(socket)) as both:
            await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
    finally:
        link.close()


async def _until_closed(socket: WebSocket) -> None:
    with contextlib.suppress(ConnectionError):
        while await socket.receive() is not None:
            pass
