"""pods/log over a WebSocket, in binary or base64 messages."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator

from cluster.apiserver.handlers import sockets
from cluster.http.messages import Request
from cluster.streaming.websocket import WebSocket

BASE64 = "base64.binary.k8s.io"
PROTOCOLS = ("binary.k8s.io", BASE64)


async def send(request: Request, pieces: AsyncIterator[bytes]) -> None:
    """Stream the log until it is done or the client disconnects. A bad handshake is a 400."""
    link, protocol = sockets.accept(request, PROTOCOLS)
    socket = WebSocket(link)
    await sockets.while_open(socket, link, _send(socket, pieces, protocol == BASE64))


async def _send(socket: WebSocket, pieces: AsyncIterator[bytes], encoded: bool) -> None:
    async for piece in pieces:
        if encoded:
            await socket.send_text(base64.b64encode(piece))
        else:
            await socket.send(piece)
    await socket.close()
