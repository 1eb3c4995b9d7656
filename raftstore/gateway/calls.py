"""Wraps the handlers of etcd's services with authentication, size limits and error mapping."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, closing, nullcontext
from typing import Any, Literal, Protocol

from google.protobuf.message import DecodeError

from raftstore.errors import RequestTooLarge, StoreError
from raftstore.gateway.core import Asker, Core
from raftstore.gateway.large import LargeResponse
from raftstore.gateway.status import MalformedMessage, status_of
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.request import Request
from raftstore.grpc_server.status import CallFailed, StatusCode

MAX_REQUEST_BYTES = 3 << 19
"""1.5 MiB: the default of etcd's `--max-request-bytes`."""
_API_VERSIONS = frozenset(b"3.%d" % minor for minor in range(20))
"""Other versions are counted as unknown, so that clients cannot add any number of series."""

Unary = Callable[[Any, Asker], Awaitable[Any]]
ServerStream = Callable[[Any, Asker], AsyncIterator[Any]]
Stream = Callable[[AsyncIterator[Any], Asker], AsyncIterator[Any]]
MethodKind = Literal["unary", "server_stream", "bidi_stream"]


class Channel(Protocol):
    """Decodes the requests and encodes the responses of one call, as either protobuf or JSON."""

    @property
    def http(self) -> Request: ...

    async def request(self, request_type: Any) -> Any:
        """Return the single request of a unary call. Raises StoreError or CallFailed."""

    def requests(self, request_type: Any) -> AsyncIterator[Any]: ...

    async def send(self, response: Any) -> None: ...

    async def send_large(self, response: LargeResponse) -> None: ...


class EtcdMethod:
    """A method for the gRPC server and the JSON gateway. It counts its calls for `/metrics`."""

    def __init__(self, kind: MethodKind, serve: Callable[[Channel], Awaitable[None]]) -> None:
        self.kind, self._serve = kind, serve
        self.started = 0
        self.handled: Counter[StatusCode] = Counter()

    def __call__(self, call: Call) -> Awaitable[None]:
        return self.serve(_ProtobufChannel(call))

    def count(self, code: StatusCode) -> None:
        """Count a call that was served without `serve`."""
        self.started += 1
        self.handled[code] += 1

    async def serve(self, channel: Channel) -> None:
        """Serve one call. Raises CallFailed with etcd's status code and message on an error."""
        self.started += 1
        code = StatusCode.CANCELLED
        try:
            await self._serve(channel)
            code = StatusCode.OK
        except StoreError as error:
            code, text = status_of(error)
            raise CallFailed(code, text) from error
        except Exception as error:
            code = error.code if isinstance(error, CallFailed) else StatusCode.UNKNOWN
            raise
        finally:
            self.handled[code] += 1


class Service(Protocol):
    """One of etcd's gRPC services. `name` is the fully qualified service name."""

    name: str

    def methods(self) -> Mapping[str, EtcdMethod]: ...


def methods_of(services: list[Service]) -> dict[str, EtcdMethod]:
    """Return the methods of all services by their gRPC path."""
    return {
        f"/{service.name}/{name}": method
        for service in services
        for name, method in service.methods().items()
    }


class Calls:
    """A factory that wraps service handlers as `EtcdMethod` objects."""

    def __init__(self, core: Core) -> None:
        self._core = core

    def unary(self, request_type: Any, handler: Unary) -> EtcdMethod:
        async def serve(channel: Channel) -> None:
            self.count(channel.http, "unary")
            request = await channel.request(request_type)
            if _requires_leader(channel.http):
                await self._core.check_leader()
            response = await handler(request, await self._core.identify(channel.http))
            if isinstance(response, LargeResponse):
                with closing(response):
                    await channel.send_large(response)
            else:
                await channel.send(response)

        return EtcdMethod("unary", serve)

    def server_stream(self, request_type: Any, handler: ServerStream) -> EtcdMethod:
        async def serve(channel: Channel) -> None:
            request = await channel.request(request_type)
            await self._send_all(channel, handler(request, await self._core.identify(channel.http)))

        return EtcdMethod("server_stream", serve)

    def stream(self, request_type: Any, handler: Stream) -> EtcdMethod:
        async def serve(channel: Channel) -> None:
            asker = await self._core.identify(channel.http)
            await self._send_all(channel, handler(channel.requests(request_type), asker))

        return EtcdMethod("bidi_stream", serve)

    def count(self, request: Request, kind: str) -> None:
        version = request.headers.get(b"client-api-version", b"")
        self._core.requests[version if version in _API_VERSIONS else b"unknown", kind] += 1

    async def _send_all(self, channel: Channel, responses: Any) -> None:
        self.count(channel.http, "stream")
        leader = self._core.requiring_leader() if _requires_leader(channel.http) else nullcontext()
        async with aclosing(responses), leader:
            async for response in responses:
                await channel.send(response)


def check_request_size(size_bytes: int) -> None:
    if size_bytes > MAX_REQUEST_BYTES:
        raise RequestTooLarge(f"the request exceeds {MAX_REQUEST_BYTES} bytes")


def _requires_leader(request: Request) -> bool:
    """Check for the metadata that etcd's `WithRequireLeader` sets."""
    return request.headers.get(b"hasleader") == b"true"


class _ProtobufChannel:
    __slots__ = ("http",)

    def __init__(self, call: Call) -> None:
        self.http = call

    async def request(self, request_type: Any) -> Any:
        message = await self.http.request()
        request = _parsed(request_type, message)
        check_request_size(len(message))
        return request

    async def requests(self, request_type: Any) -> AsyncIterator[Any]:
        async for message in self.http.requests():
            yield _parsed(request_type, message)

    async def send(self, response: Any) -> None:
        await self.http.answer(response.SerializeToString())

    async def send_large(self, response: LargeResponse) -> None:
        await self.http.answer_in_parts(await response.measure(), response.parts())


def _parsed(request_type: Any, message: bytes) -> Any:
    """Parse a protobuf request. Raises MalformedMessage."""
    try:
        return request_type.FromString(message)
    except DecodeError as error:
        raise MalformedMessage("grpc: error unmarshalling request") from error
