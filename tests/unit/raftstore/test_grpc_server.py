"""Our gRPC server, called by gRPC's own client, and by one that breaks the rules of HTTP/2."""

from __future__ import annotations

import asyncio
import http.client
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus
from typing import Any

import grpc
import hpack
import pytest
from patience import seconds

from actors.seams import system_seams
from campaigns.store.processes import free_addresses
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import MAX_MESSAGE_BYTES, Call, framed
from raftstore.grpc_server.connection import MAX_UNSENT_BYTES
from raftstore.grpc_server.headers import HeaderReader, block
from raftstore.grpc_server.request import JSON, Request
from raftstore.grpc_server.server import Server
from raftstore.grpc_server.status import CallFailed, StatusCode

MEBIBYTE = 1 << 20
TEXT = "50 % of nöthing\n"
REQUEST = {
    ":method": "POST",
    ":scheme": "http",
    ":path": "/test/echo",
    "content-type": "application/grpc",
}
GREETING = frames.PREFACE + frames.settings({})


class Methods:
    """What the tests call."""

    def __init__(self) -> None:
        self.answered = 0
        self.begun, self.cancelled, self.may_end = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def echo(self, call: Call) -> None:
        await call.answer(await call.request())

    async def echo_all(self, call: Call) -> None:
        async for message in call.requests():
            await call.answer(message)

    async def flood(self, call: Call) -> None:
        while True:
            await call.answer(bytes(MEBIBYTE))
            self.answered += 1

    async def fail(self, call: Call) -> None:
        raise CallFailed(StatusCode.ABORTED, TEXT)

    async def wait(self, call: Call) -> None:
        self.begun.set()
        try:
            await self.may_end.wait()
        except asyncio.CancelledError:
            self.cancelled.set()
            raise
        await call.answer(b"at last")


async def _serve_page(request: Request) -> None:
    if request.headers[b":path"].startswith(b"/health"):
        await request.respond(HTTPStatus.SERVICE_UNAVAILABLE, JSON, b'{"health":"false"}')
    else:
        await request.respond(HTTPStatus.NOT_FOUND, JSON, b"")


@asynccontextmanager
async def _serving() -> AsyncIterator[tuple[str, Server, Methods]]:
    [address] = free_addresses(1)
    methods = Methods()
    names = ("echo", "echo_all", "flood", "fail", "wait")
    server = Server(
        system_seams(), {f"/test/{name}": getattr(methods, name) for name in names}, _serve_page
    )
    host, port = address.split(":")
    await server.start(host, int(port), None)
    try:
        yield address, server, methods
    finally:
        await server.stop(0.0)


def _run(scenario: Callable[[grpc.aio.Channel, Server, Methods], Awaitable[None]]) -> None:
    async def connected() -> None:
        options = [("grpc.max_receive_message_length", -1)]
        async with (
            _serving() as (address, server, methods),
            grpc.aio.insecure_channel(address, options) as channel,
        ):
            await asyncio.wait_for(scenario(channel, server, methods), seconds())

    asyncio.run(connected())


def _failed(error: grpc.aio.AioRpcError) -> tuple[str, str | None]:
    return error.code().name, error.details()


# ---- calls


@pytest.mark.parametrize("size_bytes", [0, 1, 65_535, MEBIBYTE + 1, MAX_MESSAGE_BYTES])
def test_messages_of_any_size_go_through_whole_both_ways(size_bytes: int) -> None:
    message = random.Random(size_bytes).randbytes(size_bytes)

    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        calls = [channel.unary_unary("/test/echo")(message) for _ in range(5)]
        assert await asyncio.gather(*calls) == [message] * 5

    _run(scenario)


def test_large_messages_beyond_the_connection_limit_wait_instead_of_failing(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("raftstore.grpc_server.connection.MAX_CONNECTION_BYTES", 8 * MEBIBYTE)
    message = bytes(MEBIBYTE)

    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        calls = [channel.unary_unary("/test/echo")(message) for _ in range(30)]
        assert await asyncio.gather(*calls) == [message] * 30

    _run(scenario)


def test_a_stream_carries_more_than_any_window_in_order() -> None:
    messages = [number.to_bytes(2) * MEBIBYTE for number in range(20)]

    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        answers = channel.stream_stream("/test/echo_all")(iter(messages))
        assert [answer async for answer in answers] == messages

    _run(scenario)


@pytest.mark.parametrize("way", [grpc.Compression.Gzip, grpc.Compression.Deflate])
def test_compressed_requests_are_understood(way: grpc.Compression) -> None:
    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        message = b"often the same " * 1000
        assert await channel.unary_unary("/test/echo")(message, compression=way) == message

    _run(scenario)


def test_compressed_requests_count_by_what_they_hold() -> None:
    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        call = channel.unary_unary("/test/echo")
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call(bytes(MAX_MESSAGE_BYTES + 1), compression=grpc.Compression.Gzip)
        assert caught.value.code() == grpc.StatusCode.RESOURCE_EXHAUSTED

    _run(scenario)


def test_a_failure_has_its_code_and_message() -> None:
    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await channel.unary_unary("/test/fail")(b"")
        assert _failed(caught.value) == ("ABORTED", TEXT)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await channel.unary_unary("/test/unheard-of")(b"")
        assert caught.value.code() == grpc.StatusCode.UNIMPLEMENTED

    _run(scenario)


def test_a_call_that_the_client_gives_up_is_cancelled() -> None:
    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        call = channel.unary_unary("/test/wait")(b"")
        await methods.begun.wait()
        call.cancel()
        await methods.cancelled.wait()

    _run(scenario)


def test_a_stopping_server_drains_calls_and_rejects_new_ones() -> None:
    async def scenario(channel: Any, server: Server, methods: Methods) -> None:
        call = asyncio.ensure_future(channel.unary_unary("/test/wait")(b""))
        await methods.begun.wait()
        stopping = asyncio.create_task(server.stop(seconds()))
        methods.may_end.set()
        assert await call == b"at last"
        await stopping

    async def impatient(channel: Any, server: Server, methods: Methods) -> None:
        call = channel.unary_unary("/test/wait")(b"")
        await methods.begun.wait()
        await server.stop(0.0)
        with pytest.raises(grpc.aio.AioRpcError) as caught:
            await call
        assert caught.value.code() == grpc.StatusCode.UNAVAILABLE

    _run(scenario)
    _run(impatient)


# ---- frames


Frame = tuple[int, int, bytes]
"""Kind, stream and payload."""


async def _frame(reader: asyncio.StreamReader) -> tuple[int, Frame]:
    """Read the next frame and return its flags and the frame."""
    size, kind, flags, stream = frames.head(await reader.readexactly(frames.HEAD_BYTES), 0)
    return flags, (kind, stream, await reader.readexactly(size))


async def _said(address: str, answers: int, parts: tuple[bytes, ...]) -> list[Frame]:
    """Return the server's frames until `answers` responses are complete or it disconnects."""
    reader, writer = await asyncio.open_connection(*address.split(":"))
    for part in parts:
        writer.write(part)
        await writer.drain()
        await asyncio.sleep(0)
    found = []
    with suppress(asyncio.IncompleteReadError):
        while answers:
            flags, frame = await _frame(reader)
            found.append(frame)
            answers -= frame[0] == frames.HEADERS and bool(flags & frames.END_STREAM)
    writer.close()
    return found


def _talk(*parts: bytes, answers: int = 1) -> list[Frame]:
    async def talk() -> list[Frame]:
        async with _serving() as (address, _, _):
            return await asyncio.wait_for(_said(address, answers, parts), seconds())

    return asyncio.run(talk())


def _request(stream: int, content: bytes, path: str = "/test/echo") -> bytes:
    head, rest = block(REQUEST | {":path": path}), framed(content)
    sent = frames.frame(frames.HEADERS, frames.END_HEADERS, stream, head)
    while len(rest) > frames.MAX_FRAME_BYTES:
        sent += frames.frame(frames.DATA, 0, stream, rest[: frames.MAX_FRAME_BYTES])
        rest = rest[frames.MAX_FRAME_BYTES :]
    return sent + frames.frame(frames.DATA, frames.END_STREAM, stream, rest)


OPENED = frames.frame(frames.HEADERS, frames.END_HEADERS, 1, block(REQUEST))


@pytest.mark.parametrize(
    ("broken", "code"),
    [
        (frames.PREFACE + OPENED, frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.PING, 0, 0, bytes(7)), frames.FRAME_SIZE_ERROR),
        (GREETING + OPENED + frames.frame(frames.PING, 0, 1, bytes(8)), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.PING, 0, 0, bytes(8)) * 4, frames.ENHANCE_YOUR_CALM),
        (GREETING + OPENED + frames.frame(frames.SETTINGS, 0, 1), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.SETTINGS, 1, 0, bytes(6)), frames.FRAME_SIZE_ERROR),
        (GREETING + frames.settings({frames.STREAM_WINDOW: 1 << 31}), frames.FLOW_CONTROL_ERROR),
        (GREETING + frames.settings({frames.FRAME_BYTES: 1}), frames.PROTOCOL_ERROR),
        (GREETING + OPENED + frames.frame(frames.RESET, 0, 1, bytes(3)), frames.FRAME_SIZE_ERROR),
        (GREETING + frames.frame(frames.HEADERS, 4, 0, block(REQUEST)), frames.PROTOCOL_ERROR),
        (GREETING + _request(3, b"") + _request(1, b""), frames.PROTOCOL_ERROR),
        (GREETING + frames.widen(1, 1), frames.PROTOCOL_ERROR),
        (GREETING + b"\xff" * 9, frames.FRAME_SIZE_ERROR),
        (GREETING + frames.frame(frames.DATA, 0, 1, b"x"), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.RESET, 0, 1, bytes(4)), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.PUSH, 0, 1, bytes(4)), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.CONTINUATION, 0, 1), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.HEADERS, 0, 1) + frames.settings({}), 1),
        (GREETING + frames.frame(frames.HEADERS, frames.END_HEADERS, 2), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.HEADERS, 4, 1, b"\xff\xff\x7f"), frames.COMPRESSION_ERROR),
        (GREETING + frames.frame(frames.WINDOW, 0, 0, bytes(4)), frames.PROTOCOL_ERROR),
        (GREETING + frames.frame(frames.WINDOW, 0, 0, b"x"), frames.FRAME_SIZE_ERROR),
        (GREETING + frames.widen(0, frames.MAX_WINDOW_BYTES), frames.FLOW_CONTROL_ERROR),
        (GREETING + frames.frame(frames.SETTINGS, 0, 0, b"x"), frames.FRAME_SIZE_ERROR),
        (GREETING + OPENED + frames.frame(frames.DATA, frames.PADDED, 1, b"\x05x"), 1),
        (GREETING + OPENED + frames.frame(frames.DATA, frames.PADDED, 1), frames.PROTOCOL_ERROR),
    ],
)
def test_a_protocol_violation_is_reported_and_disconnected(broken: bytes, code: int) -> None:
    """Invariant: The gateway disconnects or rejects clients that violate HTTP/2 or do not read
    their responses.

    Implemented in `grpc_server.connection`, `grpc_server.flow`.
    """
    kind, _, payload = _talk(broken)[-1]
    assert (kind, int.from_bytes(payload[4:8])) == (frames.LEAVE, code)


@pytest.mark.parametrize("seed", range(5))
def test_frames_may_come_in_any_pieces(seed: int) -> None:
    print(f"seed {seed}")
    rng = random.Random(seed)
    padded = frames.frame(
        frames.HEADERS,
        frames.END_HEADERS | frames.PADDED | frames.WITH_PRIORITY,
        5,
        b"\x03" + bytes(5) + block(REQUEST) + bytes(3),
    )
    whole = GREETING + _request(1, b"a" * 500) + _request(3, b"b") + padded
    whole += frames.frame(
        frames.DATA, frames.PADDED | frames.END_STREAM, 5, b"\x02" + framed(b"c") + b"  "
    )
    cuts = sorted(rng.sample(range(1, len(whole)), 20))
    pieces = [whole[a:b] for a, b in zip([0, *cuts], [*cuts, len(whole)], strict=True)]
    data = [
        (stream, payload)
        for kind, stream, payload in _talk(*pieces, answers=3)
        if kind == frames.DATA
    ]
    assert data == [(1, framed(b"a" * 500)), (3, framed(b"b")), (5, framed(b"c"))]


def test_sending_respects_flow_control() -> None:
    """The client keeps HTTP/2's default flow control windows and never updates them."""

    async def scenario() -> None:
        async with _serving() as (address, _, _):
            reader, writer = await asyncio.open_connection(*address.split(":"))
            writer.write(GREETING + _request(1, b"", path="/test/flood"))
            left_bytes = frames.FIRST_WINDOW_BYTES
            while left_bytes:
                _, (kind, _, payload) = await _frame(reader)
                left_bytes -= len(payload) * (kind == frames.DATA)
            writer.write(frames.frame(frames.PING, 0, 0, b"anything"))
            assert await _frame(reader) == (frames.ACK, (frames.PING, 0, b"anything"))
            writer.close()

    asyncio.run(scenario())


def test_a_client_that_reads_no_responses_gets_no_more() -> None:
    most = MAX_UNSENT_BYTES // MEBIBYTE

    async def scenario() -> None:
        async with _serving() as (address, _, _):
            reader, writer = await asyncio.open_connection(*address.split(":"))
            writer.write(GREETING)
            refused = []
            for number in range(1, 2 * most + 5, 2):
                writer.write(_request(number, b"", path="/test/flood"))
                while (frame := (await _frame(reader))[1])[0] not in (frames.HEADERS, frames.RESET):
                    pass
                refused += [frame[1:]] * (frame[0] == frames.RESET)
            assert refused == [(2 * most + 3, frames.REFUSED_STREAM.to_bytes(4))]
            writer.close()

    asyncio.run(scenario())


def test_headers_may_need_several_frames() -> None:
    head = block(REQUEST)
    opened = (
        frames.frame(frames.HEADERS, 0, 1, head[:5])
        + frames.frame(frames.CONTINUATION, 0, 1, head[5:9])
        + frames.frame(frames.CONTINUATION, frames.END_HEADERS, 1, head[9:])
    )
    sent = frames.frame(frames.DATA, frames.END_STREAM, 1, framed(b"x"))
    assert (frames.DATA, 1, framed(b"x")) in _talk(GREETING + opened + sent)


def test_a_client_without_a_header_table_gets_a_zero_table_size() -> None:
    greeting = frames.PREFACE + frames.settings({frames.HEADER_TABLE_BYTES: 0})
    answers = [p for kind, _, p in _talk(greeting + _request(1, b"")) if kind == frames.HEADERS]
    assert answers[0].startswith(b"\x20")
    assert not answers[1].startswith(b"\x20")


def test_endpoints_are_served_over_http1_and_http2() -> None:
    head = block({":method": "GET", ":scheme": "http", ":path": "/health"})
    get = frames.frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 1, head)
    said = _talk(GREETING + get)
    [answer, _] = [payload for kind, _, payload in said if kind == frames.HEADERS]
    assert HeaderReader().read(answer)[b":status"] == b"503"
    assert (frames.DATA, 1, b'{"health":"false"}') in said

    def ask(address: str, path: str) -> tuple[int, bytes]:
        connection = http.client.HTTPConnection(address, timeout=seconds())
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()

    async def scenario() -> None:
        async with _serving() as (address, _, _):
            shown = await asyncio.to_thread(ask, address, "/health?any=thing")
            assert shown == (503, b'{"health":"false"}')
            assert (await asyncio.to_thread(ask, address, "/"))[0] == HTTPStatus.NOT_FOUND

    asyncio.run(scenario())


@pytest.mark.parametrize("seed", range(10))
def test_headers_are_decoded_with_the_current_table(seed: int) -> None:
    print(f"seed {seed}")
    rng, writer, reader = random.Random(seed), hpack.Encoder(), HeaderReader()
    for _ in range(300):
        if rng.random() < 0.1:
            writer.header_table_size = rng.choice([0, 100, 4096])
        headers = {rng.choice("abc"): str(rng.randrange(4)) for _ in range(3)}
        sent = [(name, value, rng.random() < 0.2) for name, value in headers.items()]
        expected = {name.encode(): value.encode() for name, value in headers.items()}
        assert reader.read(writer.encode(sent)) == expected
