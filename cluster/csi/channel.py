"""gRPC calls to volume and device drivers over a Unix socket.

Import this module only when a driver exists: gRPC adds about 20 MB to a process.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import grpc

from cluster.csi import sockets

_RECONNECT_MS_MAX = 5000


class CallFailed(Exception):
    """A call was rejected or timed out. `code` is the name of the gRPC status code."""

    def __init__(self, method: str, code: str, details: str) -> None:
        super().__init__(f"{method}: rpc error: code = {code} desc = {details}")
        self.code = code

    @property
    def number(self) -> int:
        """The numeric status code, as the Kubernetes API reports it."""
        return int(grpc.StatusCode[self.code].value[0])


class Channel:
    """A channel to one socket. It reconnects when the server restarts."""

    failure: type[CallFailed] = CallFailed
    """The exception that failed calls raise."""

    def __init__(self, socket: str) -> None:
        options = [
            ("grpc.default_authority", "localhost"),  # Some servers reject a path as :authority.
            ("grpc.max_reconnect_backoff_ms", _RECONNECT_MS_MAX),
        ]
        self._place = sockets.SocketAddress(socket)
        self._channel = grpc.aio.insecure_channel(f"unix://{self._place.path}", options=options)

    async def close(self) -> None:
        await self._channel.close()
        self._place.close()

    async def ask(self, path: str, request: Any, kind: Any, timeout_s: float) -> Any:
        """Call the method `/SERVICE/METHOD` and return its response, of type `kind`."""
        call = self._channel.unary_unary(
            path,
            request_serializer=type(request).SerializeToString,
            response_deserializer=kind.FromString,
        )
        try:
            return await call(request, timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            raise self._failed(path, error) from error

    async def follow(self, path: str, request: Any, kind: Any) -> AsyncIterator[Any]:
        """Yield the responses of a server-streaming method until the stream closes."""
        call = self._channel.unary_stream(
            path,
            request_serializer=type(request).SerializeToString,
            response_deserializer=kind.FromString,
        )
        try:
            async for answer in call(request):
                yield answer
        except grpc.aio.AioRpcError as error:
            raise self._failed(path, error) from error

    def _failed(self, path: str, error: Any) -> CallFailed:
        return self.failure(path.rpartition("/")[2], error.code().name, error.details() or "")

    async def connections(self) -> AsyncIterator[bool]:
        """Yield whether the channel is connected, now and after each state change."""
        while True:
            state = self._channel.get_state(try_to_connect=True)
            yield state is grpc.ChannelConnectivity.READY
            await self._channel.wait_for_state_change(state)
