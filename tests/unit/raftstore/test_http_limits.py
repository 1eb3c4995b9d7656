"""Limits, deadlines and memory of the gateway's HTTP server."""

from __future__ import annotations

import asyncio
import gc
from collections.abc import Awaitable, Callable
from http import HTTPStatus

import pytest
from memory_client import GREETING, MemoryClient, data, headers
from patience import comes_true

from actors import collector
from actors.seams import system_seams
from raftstore.grpc_server import connection, frames, limits
from raftstore.grpc_server.call import MAX_MESSAGE_BYTES, Call, framed
from raftstore.grpc_server.headers import HeaderReader, Headers
from raftstore.grpc_server.limits import PingPolicy
from raftstore.grpc_server.request import TEXT, Request
from raftstore.grpc_server.server import Server
from raftstore.grpc_server.stream import WINDOW_BYTES

UNFINISHED = framed(bytes(MAX_MESSAGE_BYTES))[:WINDOW_BYTES]
POST = b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n"


async def _echo(call: Call) -> None:
    await call.answer(await call.request())


async def _hang(request: Request) -> None:
    await asyncio.Event().wait()


async def _echo_body(request: Request) -> None:
    if request.headers[b":path"] == b"/hang":
        await _hang(request)
    while not request.ended:
        await request.read_more()
    await request.respond(HTTPStatus.OK, TEXT, request.take(len(request.body)))


def _run(scenario: Callable[[Server, MemoryClient], Awaitable[None]]) -> None:
    async def run() -> None:
        server = Server(system_seams(), {"/echo": _echo, "/hang": _hang}, _echo_body)
        await scenario(server, MemoryClient(server.protocol()))
        await server.stop(0.0)

    asyncio.run(run())


def _trailers(client: MemoryClient) -> Headers:
    return HeaderReader().read(client.frames(frames.HEADERS)[-1][1])


def _resets(client: MemoryClient) -> list[tuple[int, int]]:
    return [(stream, int.from_bytes(code)) for stream, code in client.frames(frames.RESET)]


def _unfinished(count: int) -> bytes:
    return b"".join(headers(n, "/echo") + data(n, UNFINISHED) for n in range(1, 2 * count, 2))


def test_only_a_few_large_messages_get_a_window_at_once() -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(GREETING + _unfinished(200))
        assert [stream for stream, _ in client.frames(frames.WINDOW)] == [0, 1, 3, 5, 7]
        await client.send(data(11, b"x") + frames.frame(frames.RESET, 0, 1, bytes(4)))
        assert _resets(client) == [(11, frames.FLOW_CONTROL_ERROR)]
        assert client.frames(frames.WINDOW)[-1][0] == 9
        assert server.budget.held_bytes == 198 * WINDOW_BYTES

    _run(scenario)


def test_a_stream_beyond_the_connection_limit_is_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "MAX_CONNECTION_BYTES", 3 * WINDOW_BYTES)

    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(GREETING + _unfinished(4))
        assert _resets(client) == [(7, frames.ENHANCE_YOUR_CALM)]

    _run(scenario)


def test_the_server_limit_closes_the_largest_holder(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_SERVER_BYTES", 3 * WINDOW_BYTES)

    async def scenario(server: Server, largest: MemoryClient) -> None:
        await largest.send(GREETING + _unfinished(3))
        other = MemoryClient(server.protocol())
        await other.send(POST + b"\r\na")
        assert (largest.is_closed, other.is_closed, server.budget.held_bytes) == (True, False, 1)

    _run(scenario)


@pytest.mark.parametrize(("timeout", "code"), [("1m", b"4"), ("1", b"13"), ("123456789S", b"13")])
def test_grpc_timeout_ends_the_call(timeout: str, code: bytes) -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(GREETING + headers(1, "/hang", **{"grpc-timeout": timeout}))
        await comes_true(lambda: client.frames(frames.HEADERS))
        assert _trailers(client)[b"grpc-status"] == code

    _run(scenario)


def test_a_grpc_call_by_get_is_not_executed() -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        request = headers(1, "/echo", **{":method": "GET"}) + data(1, framed(b"x"))
        await client.send(GREETING + request)
        assert (_trailers(client)[b":status"], client.frames(frames.DATA)) == (b"405", [])

    _run(scenario)


def test_data_after_end_stream_resets_only_that_stream() -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(GREETING + headers(1, "/hang", frames.END_STREAM) + data(1, b"x"))
        assert (_resets(client), client.is_closed) == ([(1, frames.STREAM_CLOSED)], False)

    _run(scenario)


def test_keepalive_pings_and_pings_after_responses_are_always_allowed() -> None:
    policy = PingPolicy()
    assert all(policy.allows(5.0 * number, False) for number in range(100))
    assert all(policy.allows(500.0, True) for _ in range(100))
    assert [policy.allows(501.0, False) for _ in range(3)] == [True, True, False]


def test_http1_serves_pipelined_requests_and_100_continue() -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(POST + b"\r\nab" + POST + b"Expect: 100-continue\r\n\r\n")
        assert client.received.endswith(b"abHTTP/1.1 100 \r\n\r\n")
        await client.send(b"cd")
        assert (client.received[-2:], client.is_closed, client.is_paused) == (b"cd", False, False)
        await client.send(b"nonsense\r\n\r\n")
        assert (b"HTTP/1.1 400" in client.received, client.is_closed) == (True, True)

    _run(scenario)


def test_http1_stops_reading_a_body_that_the_handler_does_not_take() -> None:
    async def scenario(server: Server, client: MemoryClient) -> None:
        head = b"POST /hang HTTP/1.1\r\nHost: a\r\nContent-Length: 999999\r\n\r\n"
        await client.send(head + bytes(100_000))
        assert client.is_paused

    _run(scenario)


@pytest.mark.parametrize(
    "sent",
    [
        GREETING + headers(1, "/echo") + data(1, framed(b"finished"), frames.END_STREAM),
        GREETING + headers(1, "/echo") + data(1, b"\0\xff\xff\xff\xff too large"),
        GREETING + headers(1, "/echo") + data(1, b"\1\0\0\0\3bad"),
        GREETING + headers(1, "/echo") + frames.frame(frames.RESET, 0, 1, bytes(4)),
        GREETING + headers(1, "/hang", **{"grpc-timeout": "1H"}),
        GREETING + headers(1, "/echo") + frames.widen(0, 0),
        GREETING + _unfinished(6),
        POST + b"\r\nab",
        POST + b"\r\na",
    ],
    ids=range(9),
)
def test_requests_are_freed_without_the_garbage_collector(sent: bytes) -> None:
    def requests() -> int:
        return sum(type(each) in kinds for each in gc.get_objects(0))

    async def scenario(server: Server, client: MemoryClient) -> None:
        await client.send(sent)
        client.close()
        await client.send(b"")
        assert (requests(), server.budget.held_bytes) == (0, 0)

    kinds = {Call, *Request.__subclasses__()}
    with collector.paused():
        gc.collect(0)  # Everything that the test allocates then stays in generation 0.
        _run(scenario)
