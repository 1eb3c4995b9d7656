"""The supervisor's side of the control socket."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import Awaitable, Callable
from typing import Any

from actors.control import messages
from actors.control.client import socket_path
from actors.errors import ActorError, reason_of

REQUEST_SIZE_MAX = 4 << 20
Handler = Callable[[messages.Request[Any]], Awaitable[Any]]


async def serve(folder: str, handler: Handler) -> asyncio.Server:
    """Serve requests with `handler`. An ActorError is sent as its text and reason code."""

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            request = messages.decode(json.loads(await reader.readline()))
            reply = {"result": await handler(request)}
        except (ActorError, ValueError) as error:
            reply = {"error": str(error), "reason": reason_of(error)}
        with contextlib.suppress(ConnectionError):  # The client may have disconnected.
            writer.write(json.dumps(reply).encode() + b"\n")
            await writer.drain()
        writer.close()

    path = socket_path(folder)
    if os.path.exists(path):
        os.unlink(path)
    server = await asyncio.start_unix_server(respond, path, limit=REQUEST_SIZE_MAX)
    os.chmod(path, 0o600)
    return server
