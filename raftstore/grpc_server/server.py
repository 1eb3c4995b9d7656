"""Accepts connections, and runs a gRPC method or the HTTP handler for each request."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus

from actors.seams import Seams
from actors.seams.clock import TimerHandle
from actors.seams.network import Listener
from actors.tasks import Tasks
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.connection import Connection
from raftstore.grpc_server.http1 import Http1Connection
from raftstore.grpc_server.limits import Budget, ClientConnection
from raftstore.grpc_server.request import Request
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.grpc_server.stream import Stream

Method = Callable[[Call], Awaitable[None]]
"""Responds to a gRPC call. May raise CallFailed."""
Handler = Callable[[Request], Awaitable[None]]
"""Responds to any other request. A response that it leaves incomplete is aborted."""
Shortcut = Callable[[Call, bytes], bool]
"""Starts to serve a unary call without a task, or returns False to leave the call to its method.

After accepting a call, the shortcut must pass it to `Server.complete`, `fail` or `resume`.
"""
INTERNAL_ERROR = "internal error; see the server's log"
DEADLINE_SLACK_S = 0.05
"""Lets the client's own timer fire first, so that Go clients report their context's error."""


class Server:
    """A gRPC and HTTP server. `methods` is keyed by path, such as `/etcdserverpb.KV/Put`."""

    def __init__(self, seams: Seams, methods: Mapping[str, Method], handler: Handler) -> None:
        self._seams, self._handler = seams, handler
        self._methods = {path.encode(): method for path, method in methods.items()}
        self.shortcuts: dict[bytes, Shortcut] = {}
        self._taskless: dict[Call, TimerHandle | None] = {}
        """The calls that have no task, with the timers of their deadlines."""
        self._is_stopping = False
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
        for call in self._taskless:
            call.close(StatusCode.UNAVAILABLE, "the server is stopping")
        await self._tasks.stop()
        for connection in list(self.budget.connections):
            connection.close()

    async def _wait_for_calls(self, grace_s: float) -> None:
        self._is_stopping = True
        self._idle.clear()
        timer = self._seams.clock.call_later(grace_s, self._idle.set)
        if self._tasks.running or self._taskless:
            await self._idle.wait()
        timer.cancel()

    def protocol(self) -> asyncio.Protocol:
        """Return the protocol for a new connection."""
        return _VersionDetector(self._connection, self.budget)

    def _connection(self, is_http2: bool) -> ClientConnection:
        if is_http2:
            return Connection(self._serve, self._seams.clock.now, self.budget)
        return Http1Connection(self._handle, self.budget)

    def _serve(self, stream: Stream) -> None:
        if not isinstance(stream, Call):
            self._handle(stream)
        elif stream.headers[b":method"] != b"POST":
            text = "gRPC requests must use the method POST"
            stream.close(StatusCode.INTERNAL, text, HTTPStatus.METHOD_NOT_ALLOWED.value)
        elif stream.headers[b":path"] not in self._methods:
            stream.close(StatusCode.UNIMPLEMENTED, "unknown service or method")
        else:
            self._start_call(stream)

    def _start_call(self, call: Call) -> None:
        try:
            timeout_s = call.timeout_s()
        except CallFailed as error:
            call.close(error.code, str(error))
            return
        timer = None
        if timeout_s is not None:
            timer = self._seams.clock.call_later(timeout_s + DEADLINE_SLACK_S, call.expire)
        self._taskless[call] = timer
        shortcut = self.shortcuts.get(call.headers[b":path"])
        if shortcut is None or (message := call.peek()) is None or not shortcut(call, message):
            self.resume(call)

    def complete(self, call: Call, response: bytes) -> None:
        """Respond to a call that a shortcut has accepted."""
        call.succeed(response)
        self._forget(call)

    def fail(self, call: Call, code: StatusCode, text: str) -> None:
        """Report the error of a call that a shortcut has accepted."""
        call.close(code, text)
        self._forget(call)

    def resume(self, call: Call, method: Method | None = None) -> None:
        """Serve a call in a task, with `method` or else with the method of its path."""
        if call.gone:
            self._forget(call)
            return
        method = method or self._methods[call.headers[b":path"]]
        call.task = self._tasks.run("gRPC call", self._serve_call(call, method))
        if timer := self._taskless.pop(call):
            call.task.add_done_callback(lambda _: timer.cancel())

    def _forget(self, call: Call) -> None:
        if timer := self._taskless.pop(call):
            timer.cancel()
        if self._is_stopping and not self._taskless and not self._tasks.running:
            self._idle.set()

    def _handle(self, request: Request) -> None:
        request.task = self._tasks.run("HTTP request", self._serve_request(request))

    async def _serve_request(self, request: Request) -> None:
        try:
            await self._handler(request)
        finally:
            self._finished(request)
            request.abort()

    async def _serve_call(self, call: Call, method: Method) -> None:
        try:
            await method(call)
            call.close()
        except CallFailed as error:
            call.close(error.code, str(error))
        except asyncio.CancelledError:
            call.close(StatusCode.UNAVAILABLE, "the server is stopping")
            raise
        except Exception:
            call.close(StatusCode.UNKNOWN, INTERNAL_ERROR)
            raise
        finally:
            self._finished(call)

    def _finished(self, request: Request) -> None:
        request.task = None  # A failed task's traceback refers to the request: avoid the cycle.
        if self._tasks.running == 1 and not self._taskless:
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
