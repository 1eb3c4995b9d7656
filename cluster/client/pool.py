"""A bounded pool of connections to one server. Idle connections are reused."""

from __future__ import annotations

import asyncio
import ssl
from dataclasses import dataclass

from actors.seams import Seams
from cluster.client.errors import Closed, Unreachable
from cluster.client.timeouts import timeout
from cluster.http.client import Url, connect
from cluster.http.client_connection import Connection
from cluster.machinery.ip_families import host_port

CONNECT_S = 3.0
"""Timeout for connecting, including the TLS handshake, before another server is tried."""


@dataclass(frozen=True)
class Server:
    """A server address, parsed from a URL such as `https://127.1.0.1:6443`.

    `name` is the name expected in the server's certificate if it differs from the host.
    """

    url: str
    host: str
    port: int
    secure: bool
    name: str = ""

    @property
    def place(self) -> str:
        return host_port(self.host, self.port)

    @classmethod
    def parse(cls, url: str) -> Server:
        """Parse an http or https URL with a host. Raises ValueError otherwise."""
        parsed = Url.parse(url)
        return cls(url, parsed.host, parsed.port, parsed.secure)


class Pool:
    """A connection pool. Callers wait while `limit` connections are in use.

    At most `opened_at_once` connections are opened concurrently, because TLS handshakes use CPU and
    many parallel handshakes could all time out. A caller that waits to open a connection often gets
    a released connection instead.
    """

    idle_s = 30.0

    def __init__(
        self,
        server: Server,
        seams: Seams,
        tls: ssl.SSLContext | None,
        limit: int,
        connect_timeout_s: float = CONNECT_S,
        opened_at_once: int = 8,
        spare: Pool | None = None,
    ) -> None:
        """Create a pool that reuses idle connections of the `spare` pool before it opens new
        ones.
        """
        self.server = server
        self.connect_timeout_s = connect_timeout_s
        self._seams = seams
        self._tls = tls
        self._spare = spare
        self._slots = asyncio.Semaphore(limit)
        self._turns = asyncio.Semaphore(opened_at_once)
        self._failure: Unreachable | None = None
        self._idle: list[tuple[Connection, float]] = []
        self._used: set[Connection] = set()
        self._retired: set[Connection] = set()
        self._closed = False

    async def acquire(self) -> Connection:
        """Return a connection for one request and its response. Raises Unreachable or Closed."""
        await self._slots.acquire()
        try:
            connection = self._take_idle() or await self._open()
        except BaseException:
            self._slots.release()
            raise
        self._used.add(connection)
        return connection

    def release(self, connection: Connection) -> None:
        """Return a connection to the pool, or close it if its exchange did not complete."""
        self._used.discard(connection)
        retired = connection in self._retired
        self._retired.discard(connection)
        if connection.reusable and not self._closed and not retired:
            self._idle.append((connection, self._seams.clock.now()))
        else:
            connection.close()
        self._slots.release()

    def close(self) -> None:
        self._closed = True
        self.drop()

    def retire(self) -> None:
        """Stop reusing the open connections, but let their current exchanges finish."""
        for connection, _ in self._idle:
            connection.close()
        self._idle.clear()
        self._retired = set(self._used)

    def drop(self) -> None:
        """Close all connections. Exchanges in progress fail."""
        for connection in [*self._used, *(item for item, _ in self._idle)]:
            connection.close()
        self._idle.clear()

    def _take_idle(self) -> Connection | None:
        oldest = self._seams.clock.now() - self.idle_s
        while self._idle:
            connection, since = self._idle.pop()
            if not connection.closed and since >= oldest:
                return connection
            connection.close()
        return self._spare._take_idle() if self._spare is not None else None

    async def _open(self) -> Connection:
        """Open a connection. Fail early if another attempt failed while this one was queued."""
        failure = self._failure
        async with self._turns:
            if self._failure is not None and self._failure is not failure:
                raise Unreachable(str(self._failure))
            if idle := self._take_idle():
                return idle
            try:
                return await self._connect()
            except Unreachable as error:
                self._failure = error
                raise

    async def _connect(self) -> Connection:
        if self._closed:
            raise Closed("the client is closed")
        server = self.server
        try:
            async with timeout(self._seams.clock, self.connect_timeout_s):
                tls = self._tls if server.secure else None
                return await connect(
                    self._seams.network, server.host, server.port, tls, server.name
                )
        except (OSError, TimeoutError) as error:
            raise Unreachable(f"{server.url}: {str(error) or 'timed out'}") from error
