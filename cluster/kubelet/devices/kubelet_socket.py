"""A gRPC socket of the kubelet, for device plugins and monitoring agents on its node.

The socket is recreated whenever the kubelet starts, which signals device plugins to register again.
gRPC is loaded on the first connection, because it adds about 20 MB to each node.
"""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from actors.seams.clock import Clock
from actors.tasks import Tasks
from cluster.csi.sockets import SocketAddress
from cluster.streaming.link import Link, relay

Methods = Mapping[str, tuple[Any, Callable[[Any], Awaitable[Any]]]]
"""The request type and the handler of each method. A handler rejects with ValueError."""


class KubeletSocket:
    """Serves a gRPC service on `kubelet.sock` in the given directory."""

    def __init__(
        self, clock: Clock, folder: str, behind: str, service: str, methods: Methods
    ) -> None:
        """Create the listener.

        Connections are forwarded to a gRPC server on the socket `behind`.
        """
        self._folder, self._behind = folder, behind
        self._service, self._methods = service, methods
        self._server: asyncio.Server | None = None
        self._grpc: Any = None
        self._lock = asyncio.Lock()
        self._tasks = Tasks(clock)

    def start(self) -> None:
        self._tasks.keep("kubelet socket", self._listen, self._service)

    async def _listen(self) -> None:
        os.makedirs(self._folder, mode=0o750, exist_ok=True)
        _remove_sockets(self._folder)
        place = SocketAddress(os.path.join(self._folder, "kubelet.sock"))
        loop = asyncio.get_running_loop()
        self._server = await loop.create_unix_server(self._accept, place.path)
        place.close()

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        await self._tasks.stop()
        if self._grpc is not None:
            await self._grpc.stop(None)

    def _accept(self) -> Link:
        link = Link()
        self._tasks.run("kubelet socket", self._carry(link), self._service, expected=OSError)
        return link

    async def _carry(self, client: Link) -> None:
        async with self._lock:
            if self._grpc is None:
                self._grpc = await _serve(self._behind, self._service, self._methods)
        place = SocketAddress(self._behind)
        try:
            loop = asyncio.get_running_loop()
            _, backend = await loop.create_unix_connection(Link, place.path)
        finally:
            place.close()
        await relay(client, backend)


def _remove_sockets(folder: str) -> None:
    """Remove all sockets in the directory, as the upstream kubelet does.

    Plugins recreate their sockets when the kubelet's socket appears.
    """
    for name in os.listdir(folder):
        path = os.path.join(folder, name)
        if os.path.exists(path) and stat.S_ISSOCK(os.stat(path).st_mode):
            os.unlink(path)


async def _serve(socket: str, service: str, methods: Methods) -> Any:
    import grpc

    def handler(kind: Any, answer: Callable[[Any], Awaitable[Any]]) -> Any:
        async def handle(request: Any, context: Any) -> Any:
            try:
                return await answer(request)
            except ValueError as error:
                await context.abort(grpc.StatusCode.UNKNOWN, str(error))  # As for a Go error.

        return grpc.unary_unary_rpc_method_handler(
            handle,
            request_deserializer=kind.FromString,
            response_serializer=lambda message: message.SerializeToString(),
        )

    server = grpc.aio.server()
    made = {name: handler(*method) for name, method in methods.items()}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, made)])
    place = SocketAddress(socket)
    server.add_insecure_port(f"unix://{place.path}")
    await server.start()
    place.close()
    return server
