"""Accepts HTTP connections on a real or simulated network, and shuts them down gracefully."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import itertools
import ssl
from collections.abc import Callable

from actors.seams import Seams
from actors.seams.network import Listener
from actors.tasks import Tasks
from cluster.http.connection import HttpConnection, Limits
from cluster.http.messages import Handler

BIND_ATTEMPTS = 50
BIND_RETRY_S = 0.1
EAGER_ATTEMPTS, UNROUTED_S = 300, 1.0
"""A host without nodes never gets the address for pods, so later attempts are less frequent."""
STREAMS_S = 3.0
"""Time for watches to close one after another at shutdown. Other streams are cut afterwards."""
ANSWERS_S = 12.0


class HttpListener:
    """An HTTP server that passes requests to `handler`. It can listen on several addresses."""

    def __init__(
        self,
        seams: Seams,
        handler: Handler,
        limits: Limits | None = None,
        flows: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """Create a listener. See `HttpConnection` for the `flows` callback."""
        self._seams, self._handler, self._flows = seams, handler, flows
        self._limits = limits or Limits()
        self._tasks = Tasks(seams.clock)
        self._connections: set[HttpConnection] = set()
        self._listeners: list[Listener] = []

    @property
    def port(self) -> int:
        """The port of the first address."""
        return self._listeners[0].port

    @property
    def connections(self) -> int:
        return len(self._connections)

    async def start(
        self, host: str, port: int, tls: ssl.SSLContext | None, *, shared: bool = False
    ) -> None:
        """Bind the address, retrying briefly while a previous process releases it.

        With `shared`, other processes that also set SO_REUSEPORT can bind it too.
        """
        for _ in range(BIND_ATTEMPTS - 1):
            with contextlib.suppress(OSError):
                return await self._bind(host, port, tls, shared=shared)
            await self._seams.clock.sleep(BIND_RETRY_S)
        return await self._bind(host, port, tls, shared=shared)

    async def start_when_routed(self, host: str, tls: ssl.SSLContext) -> None:
        """Also listen on `host`, which may exist only after a node has started on this host."""
        for attempt in itertools.count():
            try:
                return await self._bind(host, self.port, tls)
            except OSError as error:
                if error.errno != errno.EADDRNOTAVAIL:
                    break
            await self._seams.clock.sleep(BIND_RETRY_S if attempt < EAGER_ATTEMPTS else UNROUTED_S)
        return await self.start(host, self.port, tls)

    async def _bind(
        self, host: str, port: int, tls: ssl.SSLContext | None, *, shared: bool = False
    ) -> None:
        listen = self._seams.network.listen
        self._listeners.append(
            await listen(host, port, self._connection, tls=tls, reuse_port=shared)
        )

    async def stop(self) -> None:
        """Stop accepting connections and shut down the open connections gracefully.

        Streams get STREAMS_S seconds to finish, and other responses get ANSWERS_S seconds.
        """
        await self._stop_accepting()
        for connection in list(self._connections):
            connection.end_soon()
        await self._ended(STREAMS_S)
        for connection in list(self._connections):
            if connection.streaming:
                connection.abort()
        await self._ended(ANSWERS_S - STREAMS_S)
        self.disconnect()

    def disconnect(self) -> None:
        """Close all connections immediately."""
        for connection in list(self._connections):
            connection.abort()

    async def abort(self) -> None:
        """Stop accepting, close all connections immediately and cancel their handlers."""
        await self._stop_accepting()
        self.disconnect()
        await self._tasks.stop()

    async def _stop_accepting(self) -> None:
        for listener in self._listeners:
            await listener.close()

    async def _ended(self, timeout_s: float) -> None:
        """Wait until all connections have closed or the timeout expires."""
        ends = [c.closed for c in self._connections]
        if ends:
            await asyncio.wait(ends, timeout=timeout_s)

    def _connection(self) -> HttpConnection:
        return HttpConnection(
            self._handler,
            self._seams.clock,
            self._tasks,
            self._limits,
            self._connections.add,
            self._connections.discard,
            self._flows,
        )
