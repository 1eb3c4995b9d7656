"""Accepts connections, and runs a gRPC method or the HTTP handler for each request."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus

from actors.seams import Seams
from actors.seams.network import Listener
from actors.tasks import Tasks
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.connection import Connection
from raftstore.grpc_server.headers import Headers
from raftstore.grpc_server.http1 import Http1Connection
from raftstore.grpc_server.limits import Budget, ClientConnection
from raftstore.grpc_server.request import Request
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.grpc_server.stream import Stream

Method = Callable[[Call], Awaitable[None]]
"""Responds to a gRPC call. May raise CallFailed."""
Handler = Callable[[Request], Awaitable[None]]
"""Responds to any other request. A response that it leaves incomplete is aborted."""
DEADLINE_SLACK_S = 0.05
"""Lets the client's own timer fire first, so that Go clients report their context's error."""


class Server:
    """A gRPC and HTTP server. `methods` is keyed by path, such as `/etcdserverpb.KV/Put`."""

    def __init__(self, seams: Seams, methods: Mapping[str, Method], handler: Handler) -> None:
        self._seams, self._handler = seams, handler
        self._methods = {path.encode(): method for path, method in methods.items()}
        self._tasks = Tasks(seams.clock)
        self.budget = Budget()
        self._listener: Listener | None = None
        self._idle = asyncio.Event()

    async def start(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        """Start listening. Raises OSError if the address is in use."""
        if tls is not None:
            tls.set_alpn_protocols(["h2", "http/1.1"])
        self._listener = await self._seams.network.listen(host, port, self.protocol, tls=tls)

    async def stop(self, grace_s: float) -> None:
        """Wait up to `grace_s` for running requests, then cancel them."""
        if self._listener is not None:
            await self._listener.close()
        for connection in list(self.budget.connections):
            connection.leave()
        await self._wait_for_calls(grace_s)
        await self._tasks.stop()
        for connection in list(self.budget.connections):
            connection.close()

    async def _wait_for_calls(self, grace_s: float) -> None:
        self._idle.clear()
        timer = self._seams.clock.call_later(grace_s, self._idle.set)
        if self._tasks.running:
            await self._idle.wait()
        timer.cancel()

    def protocol(self) -> asyncio.Protocol:
        """Return the protocol for a new connection."""
        return _VersionDetector(self._connection, self.budget)

    def _connection(self, is_http2: bool) -> ClientConnection:
        if is_http2:
            return Connection(self._open, self._seams.clock.now, self.budget)
        return Http1Connection(self._handle, self.budget)

    def _open(self, connection: Connection, number: int, headers: Headers) -> Stream:
        if headers.get(b"content-type", b"").startswith(b"application/grpc"):
            call = Call(connection, number, headers)
            call.task = self._tasks.run("gRPC call", self._serve_call(call))
            return call
        stream = Stream(connection, number, headers)
        self._handle(stream)
        return stream

    def _handle(self, request: Request) -> None:
        request.task = self._tasks.run("HTTP request", self._serve_request(request))

    async def _serve_request(self, request: Request) -> None:
        try:
            await self._handler(request)
        finally:
            self._finished(request)
            request.abort()

    async def _serve_call(self, call: Call) -> None:
        timer = None
        try:
            if call.headers[b":method"] != b"POST":
                text = "gRPC requests must use the method POST"
                call.close(StatusCode.INTERNAL, text, HTTPStatus.METHOD_NOT_ALLOWED.value)
                return
            method = self._methods.get(call.headers[b":path"])
            if method is None:
                raise CallFailed(StatusCode.UNIMPLEMENTED, "unknown service or method")
            if (timeout_s := call.timeout_s()) is not None:
                timer = self._seams.clock.call_later(timeout_s + DEADLINE_SLACK_S, call.expire)
            await method(call)
            call.close()
        except CallFailed as error:
            call.close(error.code, str(error))
        except asyncio.CancelledError:
            call.close(StatusCode.UNAVAILABLE, "the server is stopping")
            raise
        except Exception:
            call.close(StatusCode.UNKNOWN, "internal error; see the server's log")
            raise
        finally:
            if timer is not None:
                timer.cancel()
            self._finished(call)

    def _finished(self, request: Request) -> None:
        request.task = None  # A failed task's traceback refers to the request: avoid the cycle.
        if self._tasks.running == 1:
            self._idle.set()


class _VersionDetector(ClientConnection):
    """Detects the HTTP version from a connection's first bytes, and delegates to its protocol."""

    def __init__(self, connect: Callable[[bool], ClientConnection], budget: Budget) -> None:
        super().__init__(budget)
        self._connect = connect
        self._start = b""
        self._inner: ClientConnection | None = None

    def data_received(self, data: bytes) -> None:
        if self._inner is None:
            data = self._start + data
            if frames.PREFACE.startswith(data) and data != frames.PREFACE:
                self._start = data
                return
            assert self.transport is not None
            del self.budget.connections[self]
            self._inner = self._connect(data.startswith(frames.PREFACE))
            self._inner.connection_made(self.transport)
        if self._inner in self.budget.connections:  # TLS can deliver data after a close.
            self._inner.data_received(data)

    def leave(self) -> None:
        self.close()

    def closed(self, error: Exception | None) -> None:
        super().closed(error)
        if self._inner is not None:
            self._inner.connection_lost(error)

    def pause_writing(self) -> None:
        if self._inner is not None:
            self._inner.pause_writing()

    def resume_writing(self) -> None:
        if self._inner is not None:
            self._inner.resume_writing()
