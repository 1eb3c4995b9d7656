"""Listens, and runs the method that each call names."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Mapping

from actors.seams import Seams
from actors.seams.network import Listener
from actors.tasks import Tasks
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.connection import Connection
from raftstore.grpc_server.headers import Headers
from raftstore.grpc_server.pages import Page, Pages
from raftstore.grpc_server.status import CallFailed, StatusCode

Method = Callable[[Call], Awaitable[None]]
"""Answers a call. May raise CallFailed."""


class Server:
    """`methods`: by path, as in `/etcdserverpb.KV/Put`; `pages` too, as in `/health`."""

    def __init__(
        self, seams: Seams, methods: Mapping[str, Method], pages: Mapping[str, Page]
    ) -> None:
        self._seams, self._pages = seams, Pages(pages)
        self._methods = {path.encode(): method for path, method in methods.items()}
        self._tasks = Tasks(seams.clock)
        self._connections: dict[Connection, None] = {}
        self._listener: Listener | None = None
        self._idle = asyncio.Event()

    async def start(self, host: str, port: int, tls: ssl.SSLContext | None) -> None:
        """Raises OSError if the address is taken."""
        if tls is not None:
            tls.set_alpn_protocols(["h2", "http/1.1"])
        self._listener = await self._seams.network.listen(host, port, self._connection, tls=tls)

    async def stop(self, grace_s: float) -> None:
        """Calls may end by themselves for `grace_s`."""
        if self._listener is not None:
            await self._listener.close()
        for connection in list(self._connections):
            connection.leave()
        await self._wait_for_calls(grace_s)
        await self._tasks.stop()
        for connection in list(self._connections):
            connection.close()

    async def _wait_for_calls(self, grace_s: float) -> None:
        self._idle.clear()
        timer = self._seams.clock.call_later(grace_s, self._idle.set)
        if self._tasks.running:
            await self._idle.wait()
        timer.cancel()

    def _connection(self) -> Connection:
        return Connection(self._open, self._pages.answer, self._connections)

    def _open(self, connection: Connection, number: int, headers: Headers) -> Call:
        call = Call(connection, number, headers)
        call.task = self._tasks.run("gRPC call", self._serve(call))
        return call

    async def _serve(self, call: Call) -> None:
        try:
            await self._method(call)(call)
            call.close()
        except CallFailed as error:
            call.close(error.code, str(error))
        except asyncio.CancelledError:
            call.close(StatusCode.UNAVAILABLE, "the server stops")
            raise
        except Exception:
            call.close(StatusCode.UNKNOWN, "the server failed; its log says why")
            raise
        finally:
            call.task = None  # A cancelled task's traceback refers to the call: avoid the cycle.
            if self._tasks.running == 1:
                self._idle.set()

    def _method(self, call: Call) -> Method:
        if not call.headers.get(b"content-type", b"").startswith(b"application/grpc"):
            return self._show
        method = self._methods.get(call.headers.get(b":path", b""))
        if method is None:
            raise CallFailed(StatusCode.UNIMPLEMENTED, "unknown service or method")
        return method

    async def _show(self, call: Call) -> None:
        call.show(*self._pages.find(call.headers.get(b":path", b"").decode("latin-1")))
