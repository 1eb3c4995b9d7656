"""Forwards a local port to a pod through the API server, as `kubectl port-forward` does."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple

from actors.tasks import Tasks, alongside
from cluster.client.errors import ClientError
from cluster.client.paths import path, resource_of
from cluster.client.rest import Client
from cluster.machinery.status import ApiError
from cluster.streaming.link import Link
from cluster.streaming.spdy.connection import Connection, Stream
from cluster.streaming.spdy.errors import SpdyError
from cluster.streaming.spdy.session import Session

log = logging.getLogger(__name__)

HOST = "127.0.0.1"
_UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "SPDY/3.1",  # The WebSocket protocol cannot half-close a connection.
    "X-Stream-Protocol-Version": "portforward.k8s.io",
}


class Target(NamedTuple):
    pod: str
    namespace: str
    port: int


def serve(
    client: Client, pod: str, namespace: str, port: int, local_port: int
) -> contextlib.AbstractAsyncContextManager[tuple[str, int]]:
    async def choose() -> Target:
        return Target(pod, namespace, port)

    return serve_any(client, choose, local_port)


@contextlib.asynccontextmanager
async def serve_any(
    client: Client, choose: Callable[[], Awaitable[Target]], local_port: int
) -> AsyncIterator[tuple[str, int]]:
    """Listen during the block, and yield the address. A failed connection is logged and closed.

    `choose` returns the target of each connection, or raises LookupError.
    """
    tasks = Tasks()

    async def forward(local: Link) -> None:
        subject = "a connection"
        try:
            pod, namespace, port = await choose()
            subject = f"port {port} of pod {pod}"
            target = path(resource_of("pods"), namespace, pod, "portforward")
            error = await _forward(client, target, port, local)
        except (ApiError, ClientError, SpdyError, LookupError) as failure:
            error = str(failure)
        finally:
            local.close()
        if error:
            log.warning("failed to forward %s: %s", subject, error)

    class Accepted(Link):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            super().connection_made(transport)
            tasks.run("port forward", forward(self), expected=ConnectionError)

    server = await asyncio.get_running_loop().create_server(Accepted, HOST, local_port)
    try:
        yield HOST, server.sockets[0].getsockname()[1]
    finally:
        server.close()
        await tasks.stop()


async def _forward(client: Client, target: str, port: int, local: Link) -> str:
    """Forward one connection, and return the kubelet's error message, if any.

    Each connection has its own tunnel, because a slow reader stalls all streams of a tunnel.
    """
    with contextlib.closing(await client.stream("POST", target, headers=_UPGRADE)) as response:
        session = Session(client=True, acknowledge=False)
        tunnel = Connection(response.upgraded(), session, lambda _stream: None)
        headers = {"port": str(port), "requestid": "0"}
        errors = await tunnel.open(headers | {"streamtype": "error"})
        remote = await tunnel.open(headers | {"streamtype": "data"})
        async with alongside(tunnel.run(), _send(local, remote)):
            while data := await remote.read():
                await local.write(data)
            return (await errors.read()).decode(errors="replace")


async def _send(local: Link, remote: Stream) -> None:
    while data := await local.read():
        await remote.write(data)
    await remote.finish()
