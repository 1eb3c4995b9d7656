"""Methods of etcd's services as those of a gRPC server: authentication, errors, limits."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, closing, nullcontext
from typing import Any, Protocol

from google.protobuf.message import DecodeError

from raftstore.errors import RequestTooLarge, StoreError
from raftstore.gateway.core import Asker, Core
from raftstore.gateway.large import LargeResponse
from raftstore.gateway.status import MalformedMessage, status_of
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.server import Method
from raftstore.grpc_server.status import CallFailed

MAX_REQUEST_BYTES = 3 << 19
"""1.5 MiB: the default of etcd's `--max-request-bytes`."""

Unary = Callable[[Any, Asker], Awaitable[Any]]
ServerStream = Callable[[Any, Asker], AsyncIterator[Any]]
Stream = Callable[[AsyncIterator[Any], Asker], AsyncIterator[Any]]


class Service(Protocol):
    """`name`: as clients call it. `methods`: by name."""

    name: str

    def methods(self) -> Mapping[str, Method]: ...


def methods_of(services: list[Service]) -> dict[str, Method]:
    """By path."""
    return {
        f"/{service.name}/{name}": method
        for service in services
        for name, method in service.methods().items()
    }


class Calls:
    """Makes methods of handlers; one per gateway."""

    def __init__(self, core: Core) -> None:
        self._core = core

    def unary(self, request_type: Any, handler: Unary) -> Method:
        async def serve(call: Call) -> None:
            message = await call.request()
            request = _parsed(request_type, message)
            if len(message) > MAX_REQUEST_BYTES:
                raise RequestTooLarge(f"more than {MAX_REQUEST_BYTES} bytes")
            if _requires_leader(call):
                await self._core.check_leader()
            answer = await handler(request, await self._core.identify(call))
            if isinstance(answer, LargeResponse):
                with closing(answer):
                    await call.answer_in_parts(await answer.measure(), answer.parts())
            else:
                await call.answer(answer.SerializeToString())

        return _telling_errors(serve)

    def server_stream(self, request_type: Any, handler: ServerStream) -> Method:
        async def serve(call: Call) -> None:
            request = _parsed(request_type, await call.request())
            await self._answer_all(call, handler(request, await self._core.identify(call)))

        return _telling_errors(serve)

    def stream(self, request_type: Any, handler: Stream) -> Method:
        async def serve(call: Call) -> None:
            asker = await self._core.identify(call)
            await self._answer_all(call, handler(_requests(request_type, call), asker))

        return _telling_errors(serve)

    async def _answer_all(self, call: Call, answers: Any) -> None:
        leader = self._core.requiring_leader() if _requires_leader(call) else nullcontext()
        async with aclosing(answers), leader:
            async for answer in answers:
                await call.answer(answer.SerializeToString())


def _requires_leader(call: Call) -> bool:
    """Check for the metadata that etcd's `WithRequireLeader` sets."""
    return call.headers.get(b"hasleader") == b"true"


def _telling_errors(serve: Method) -> Method:
    """What the store refuses is told in etcd's words."""

    async def told(call: Call) -> None:
        try:
            await serve(call)
        except StoreError as error:
            raise CallFailed(*status_of(error)) from error

    return told


async def _requests(request_type: Any, call: Call) -> AsyncIterator[Any]:
    async for message in call.requests():
        yield _parsed(request_type, message)


def _parsed(request_type: Any, message: bytes) -> Any:
    """Raises MalformedMessage."""
    try:
        return request_type.FromString(message)
    except DecodeError as error:
        raise MalformedMessage("grpc: error unmarshalling request") from error
