"""The gRPC client for a container runtime's Unix socket. All failures raise `CriError`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import grpc

from cluster.kubelet.runtimes.cri import protocol_pb2 as pb

RUNTIME, IMAGES = "/runtime.v1.RuntimeService/", "/runtime.v1.ImageService/"
CALL_TIMEOUT_S = 120.0
SANDBOX_TIMEOUT_S = 240.0
_MESSAGE_SIZE_BYTES_MAX = 16 << 20


class CriError(OSError):
    """The container runtime returned an error or did not respond. `code` is the gRPC status."""

    def __init__(self, call: str, code: grpc.StatusCode, message: str) -> None:
        super().__init__(f"{call}: {message}")
        self.code, self.message = code, message

    @property
    def is_unknown_id(self) -> bool:
        return bool(self.code == grpc.StatusCode.NOT_FOUND)

    @property
    def is_timeout(self) -> bool:
        # A runtime that wraps Go's error for an expired context reports it with another code.
        is_wrapped = "deadline exceeded" in self.message.lower()
        return is_wrapped or self.code == grpc.StatusCode.DEADLINE_EXCEEDED

    @property
    def is_unreachable(self) -> bool:
        return bool(self.code == grpc.StatusCode.UNAVAILABLE)


class CriClient:
    """A CRI client. `endpoint` is unix:///PATH or a path, as in `--runtime-endpoint`."""

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint if "://" in endpoint else f"unix://{endpoint}"
        options = [
            ("grpc.max_receive_message_length", _MESSAGE_SIZE_BYTES_MAX),
            ("grpc.initial_reconnect_backoff_ms", 100),
            ("grpc.max_reconnect_backoff_ms", 2000),
            ("grpc.default_authority", "localhost"),  # Go servers reject a path as :authority.
        ]
        self._channel = grpc.aio.insecure_channel(self.endpoint, options=options)

    async def close(self) -> None:
        await self._channel.close()

    async def runtime(self, name: str, request: Any, timeout_s: float = CALL_TIMEOUT_S) -> Any:
        """Call a method of the RuntimeService and return its response."""
        return await self._call(RUNTIME, name, request, timeout_s)

    async def images(
        self, name: str, request: Any, timeout_s: float | None = CALL_TIMEOUT_S
    ) -> Any:
        """Call a method of the ImageService.

        Pulls have no timeout, because the runtime itself aborts a stalled pull and a cancelled pull
        would have to start over.
        """
        return await self._call(IMAGES, name, request, timeout_s)

    async def _call(self, service: str, name: str, request: Any, timeout_s: float | None) -> Any:
        call = self._channel.unary_unary(
            service + name,
            request_serializer=type(request).SerializeToString,
            response_deserializer=getattr(pb, f"{name}Response").FromString,
        )
        try:
            return await call(request, timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            raise CriError(name, error.code(), error.details() or error.code().name) from None

    async def events(self) -> AsyncIterator[Any]:
        """Yield container events. Some runtimes return UNIMPLEMENTED."""
        call = self._channel.unary_stream(
            RUNTIME + "GetContainerEvents",
            request_serializer=pb.GetEventsRequest.SerializeToString,
            response_deserializer=pb.ContainerEventResponse.FromString,
        )
        try:
            async for event in call(pb.GetEventsRequest()):
                yield event
        except grpc.aio.AioRpcError as error:
            raise CriError("GetContainerEvents", error.code(), error.details() or "") from None
