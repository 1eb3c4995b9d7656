"""The supervisor's control socket, with one JSON request and one JSON response per connection.

The socket lets commands such as `kill` and `down` work without a Ray driver, which takes 1.4 s to
start and requires a local raylet. Only the owner of the cluster's directory can connect.

The verbs are `picture`, `status`, `kill {name, hold_s}`, `release {name}`,
`restart {name, hold_s}`,
`configure {name, settings}`, `inject {name, fault, settings, for_s, id, dry_run}`, `add {actor}`,
`replace {actor, settings}`, `remove {name}`, `call {name, function, arguments}` (on the actor's
host), `spec {name}`, `update {actor}` (for its next start), `application` (see `ray_application`)
and `stop`.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import time
from collections.abc import Awaitable, Callable
from typing import Any

from actors.errors import ActorError, HostUnavailable, reason_of, with_reason

REQUEST_SIZE_MAX = 4 << 20
LOCK = "supervisor.lock"
"""The supervisor locks this file. Unlike the socket, the lock is visible to other hosts."""
Handler = Callable[[dict[str, Any]], Awaitable[Any]]


def socket_path(folder: str) -> str:
    return os.path.join(folder, "supervisor.sock")


async def serve(folder: str, handler: Handler) -> asyncio.Server:
    """Serve requests with `handler`. An ActorError is sent as its text and reason code."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            request = json.loads(await reader.readline())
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
    server = await asyncio.start_unix_server(answer, path, limit=REQUEST_SIZE_MAX)
    os.chmod(path, 0o600)
    return server


def is_served(folder: str) -> bool:
    """Return whether a supervisor is listening on the control socket.

    The check does not wait for a response, so it also works on an overloaded host.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        try:
            connection.connect(socket_path(folder))
        except OSError:
            return False
    return True


def _connect(connection: socket.socket, path: str, timeout_s: float) -> None:
    """Connect to a Unix socket, retrying while its backlog is full.

    A socket with a timeout fails immediately in that case instead of waiting.
    """
    end_s = time.monotonic() + timeout_s
    while True:
        try:
            return connection.connect(path)
        except BlockingIOError:
            if time.monotonic() > end_s:
                raise
            time.sleep(0.05)


def call(folder: str, request: dict[str, Any], *, timeout_s: float = 30.0) -> Any:
    """Send a request to the cluster's supervisor. Raises HostUnavailable or ActorError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(timeout_s)
        try:
            _connect(connection, socket_path(folder), timeout_s)
            connection.sendall(json.dumps(request).encode() + b"\n")
            reply = json.loads(connection.makefile("rb").readline() or b"{}")
        except (OSError, ValueError) as error:
            raise HostUnavailable(f"the supervisor does not respond: {error}") from error
    if "error" in reply:
        raise with_reason(reply["error"], reply.get("reason", ""))
    return reply.get("result")
