"""Sends requests to one of several equivalent servers, with timeouts, failover and streams."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from actors.seams import Seams
from actors.seams.clock import TimerHandle
from actors.tasks import Tasks
from cluster.client.errors import ClientError, Closed, UnknownOutcome, Unreachable
from cluster.client.pool import CONNECT_S, Pool, Server
from cluster.client.request_metrics import FAILED, RequestMetrics
from cluster.client.term import Term
from cluster.client.timeouts import timeout
from cluster.http.client import Response, encode_request
from cluster.http.client_connection import Connection, ConnectionLost
from cluster.streaming.link import Link

T = TypeVar("T", "Response", "Stream")

SILENT_S = 5.0
"""Retry a read on another server after this long without a response."""
ONLY_SERVER_CONNECT_S = 10.0
"""Connection timeout when there is only one server. TLS is slow on a busy host."""
PROBE = "/livez"
PROBE_S = 2.0
RELOCATE_S = 5.0
"""How often to check whether a server has moved. A watch on a lost host reports no error."""
NOT_CARRIED_OUT = 408
"""The server closed the connection without processing the request (RFC 9110, 15.5.9)."""


@dataclass(frozen=True)
class Request:
    """An HTTP request. `target` is the path and query."""

    method: str
    target: str
    headers: Mapping[str, str]
    body: bytes = b""
    term: Term | None = None
    """If set, the request is sent only during this leadership term."""

    @property
    def idempotent(self) -> bool:
        """Whether the request is safe to retry.

        PUT is excluded because a retry could conflict with the first attempt, and an upgrade
        because it may have started a command.
        """
        return self.method in ("GET", "HEAD", "OPTIONS") and "Upgrade" not in self.headers


class Stream:
    """A response whose body is read incrementally. Always close it when done."""

    def __init__(
        self, status: int, headers: dict[str, str], connection: Connection, pool: Pool
    ) -> None:
        self.status = status
        self.headers = headers
        self._connection = connection
        self._pool: Pool | None = pool

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield chunks as they arrive. Raises UnknownOutcome if the connection breaks."""
        while True:
            try:
                data = await self._connection.chunk()
            except ConnectionLost as error:
                raise UnknownOutcome(f"stream broken: {error}") from error
            if not data:
                return
            yield data

    async def lines(self) -> AsyncIterator[bytes]:
        """Yield the complete, non-empty lines, such as the events of a watch."""
        parts: list[bytes] = []
        async for chunk in self.chunks():
            start = 0
            # `find` uses memchr, and is many times as fast as `split` for lines of some kilobytes.
            while (end := chunk.find(b"\n", start)) >= 0:
                line, start = chunk[start:end], end + 1
                if parts:
                    line, parts = b"".join([*parts, line]), []
                if line:
                    yield line
            if start < len(chunk):
                parts.append(chunk[start:])

    async def read(self) -> bytes:
        """Read the rest of the body."""
        return b"".join([data async for data in self.chunks()])

    def upgraded(self) -> Link:
        """Return the connection after a 101 response."""
        return self._connection.upgraded()

    def close(self) -> None:
        if self._pool is not None:
            self._pool.release(self._connection)
            self._pool = None


class _Endpoint:
    """The connection pools of one server.

    Streams have their own pool so that they cannot starve requests. A watch reuses the connection
    of the preceding list, which saves a TLS handshake.
    """

    def __init__(
        self, url: str, seams: Seams, tls: ssl.SSLContext | None, at_once: int, connect_s: float
    ) -> None:
        self.url, server = url, Server.parse(url)
        self.requests = Pool(server, seams, tls, at_once, connect_s, opened_at_once=2)
        self.streams = Pool(server, seams, tls, 512, connect_s, spare=self.requests)
        self.probing: asyncio.Task[None] | None = None

    def close(self) -> None:
        if self.probing is not None:
            self.probing.cancel()
        self.requests.close()
        self.streams.close()


class Transport:
    """Sends requests to one server, and fails over to the next server if it stops responding."""

    def __init__(
        self,
        urls: Sequence[str],
        seams: Seams,
        tls: ssl.SSLContext | None,
        at_once: int = 32,
        metrics: RequestMetrics | None = None,
        *,
        locate: Callable[[], Sequence[str]] | None = None,
    ) -> None:
        """`locate` returns the current URLs, if servers can move."""
        if not urls:
            raise ValueError("no server given")
        self._metrics = metrics or RequestMetrics()
        self._seams = seams
        connect_s = CONNECT_S if len(urls) > 1 else ONLY_SERVER_CONNECT_S
        self._new_endpoint = partial(
            _Endpoint, seams=seams, tls=tls, at_once=at_once, connect_s=connect_s
        )
        self._endpoints = [self._new_endpoint(url) for url in urls]
        self._locate = locate
        self._relocation: TimerHandle | None = None
        self._current = seams.randomness.randrange(len(urls))
        self._closed = False
        self._tasks = Tasks(seams.clock)

    async def request(self, request: Request, timeout_s: float) -> Response:
        """Send a request and return the complete response.

        Raises Unreachable if the request was not sent, or UnknownOutcome if it was sent but no
        response arrived.
        """

        async def attempt(endpoint: _Endpoint, head_s: float) -> Response:
            stream = await self._exchange(endpoint, endpoint.requests, request, head_s)
            try:
                async with timeout(self._seams.clock, timeout_s):
                    return Response(stream.status, stream.headers, await stream.read())
            except TimeoutError as error:
                raise UnknownOutcome(f"no complete response within {timeout_s} s") from error
            finally:
                stream.close()

        return await self._with_failover(attempt, request.idempotent, timeout_s)

    async def stream(self, request: Request, timeout_s: float) -> Stream:
        """Open a stream. `timeout_s` applies to the response headers, not to the body."""

        async def attempt(endpoint: _Endpoint, head_s: float) -> Stream:
            return await self._exchange(endpoint, endpoint.streams, request, head_s)

        return await self._with_failover(attempt, request.idempotent, timeout_s)

    def reconnect(self) -> None:
        """Switch to new connections. Requests in progress finish, and streams are closed."""
        for endpoint in self._endpoints:
            endpoint.requests.retire()
            endpoint.streams.drop()

    async def close(self) -> None:
        self._closed = True
        if self._relocation is not None:
            self._relocation.cancel()
        for endpoint in self._endpoints:
            endpoint.close()

    def _relocate(self) -> None:
        """Switch to the servers' current URLs, and schedule the next check."""
        if self._locate is None or self._closed:
            return
        if self._relocation is not None:
            self._relocation.cancel()
        self._relocation = self._seams.clock.call_later(RELOCATE_S, self._relocate)
        former = {endpoint.url: endpoint for endpoint in self._endpoints}
        self._endpoints = [
            former.pop(url) if url in former else self._new_endpoint(url) for url in self._locate()
        ]
        self._current %= len(self._endpoints)
        for endpoint in former.values():
            endpoint.requests.retire()
            endpoint.streams.drop()

    async def _with_failover(
        self,
        attempt: Callable[[_Endpoint, float], Awaitable[T]],
        idempotent: bool,
        timeout_s: float,
    ) -> T:
        """Try the request on each server in turn.

        If there is only one server, it is tried twice, because a pooled connection may be stale.
        """
        failure: Exception = Closed("the client is closed")
        refusal: T | None = None
        if self._relocation is None:
            self._relocate()
        attempts = max(2, len(self._endpoints))
        for number in range(attempts):
            if self._closed:
                raise Closed("the client is closed")
            position = self._current
            answered = False
            try:
                impatient = idempotent and number + 1 < attempts and len(self._endpoints) > 1
                head_s = min(timeout_s, SILENT_S) if impatient else timeout_s
                result = await attempt(self._endpoints[position], head_s)
                _discard(refusal)
                if not _elsewhere(result) or len(self._endpoints) == 1:
                    answered = True
                    return result
                refusal = result
            except Unreachable as error:
                failure = error
            except UnknownOutcome as error:
                if not idempotent:
                    raise
                failure = error
            finally:
                # This also runs on cancellation, so that the caller's next request avoids an
                # unresponsive server.
                if not answered and self._current == position:
                    self._current = (position + 1) % len(self._endpoints)
                    self._relocate()
        if refusal is not None:
            return refusal
        raise failure

    async def _exchange(
        self, endpoint: _Endpoint, pool: Pool, request: Request, timeout_s: float
    ) -> Stream:
        sent = False
        connection: Connection | None = None
        data = encode_request(
            request.method, request.target, pool.server.place, request.headers.items(), request.body
        )
        began_s = self._seams.clock.now()
        try:
            async with timeout(self._seams.clock, timeout_s):
                connection = await pool.acquire()
                if request.term is not None:
                    request.term.check()
                connection.send(data)
                sent = True
                status, headers = await connection.head()
            if status == NOT_CARRIED_OUT:
                sent = False
                raise ConnectionLost("the server is closing the connection")
            self._count(pool, request, status, began_s)
            return Stream(status, headers, connection, pool)
        except BaseException as error:
            if connection is not None:
                connection.close()
                pool.release(connection)
            if isinstance(error, Exception):
                self._count(pool, request, FAILED, began_s)
            if isinstance(error, TimeoutError):
                self._suspect(endpoint)
            if isinstance(error, TimeoutError | ConnectionLost):
                kind = UnknownOutcome if sent else Unreachable
                reason = str(error) or f"no response within {timeout_s} s"
                raise kind(f"{pool.server.url}: {reason}") from error
            raise

    def _count(self, pool: Pool, request: Request, status: int | str, began_s: float) -> None:
        took_s = self._seams.clock.now() - began_s
        self._metrics.observe(pool.server.place, request.method, status, took_s)

    # ---- servers that have gone silent

    def _suspect(self, endpoint: _Endpoint) -> None:
        """Start a health probe of an API server that may be frozen.

        Without the probe, watches on a frozen server would hang instead of failing over.
        """
        if endpoint.probing is None and len(self._endpoints) > 1 and not self._closed:
            endpoint.probing = self._tasks.run("server probe", self._probe(endpoint))

    async def _probe(self, endpoint: _Endpoint) -> None:
        probe = Request("GET", PROBE, {"User-Agent": "raykube"})
        try:
            stream = await self._exchange(endpoint, endpoint.requests, probe, PROBE_S)
            stream.close()
        except ClientError:
            endpoint.streams.drop()
        finally:
            endpoint.probing = None


def _discard(answer: Response | Stream | None) -> None:
    if isinstance(answer, Stream):
        answer.close()


def _elsewhere(answer: Response | Stream) -> bool:
    """Return whether the response indicates that the request should be sent to another server."""
    return answer.status == 503 and "retry-after" in answer.headers
