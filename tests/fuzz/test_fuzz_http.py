"""Generated and mutated input for the store's HTTP/2 framing, HTTP/1.1 and JSON decoding."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import zlib
from http import HTTPStatus
from typing import Any

from memory_client import GREETING, MemoryClient, data, headers
from random_cases import cases

from actors.seams import system_seams
from raftstore.gateway import json_codec
from raftstore.gateway import protocol_pb2 as pb
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import Call, framed
from raftstore.grpc_server.request import TEXT, Request
from raftstore.grpc_server.server import Server
from raftstore.grpc_server.status import CallFailed

NUMBERS = (0, 1, 100, 1 << 14, 65_535, (1 << 31) - 1, 1 << 31, (1 << 32) - 1)
HTTP1_REQUESTS = (
    b"GET / HTTP/1.1\r\nHost: a\r\n\r\n",
    b"HEAD / HTTP/1.1\r\nHost: a\r\n\r\n",
    b"GET / HTTP/1.0\r\n\r\n",
    b"CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n",
    b"GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: h2c\r\n\r\n",
    b"POST / HTTP/1.1\r\nHost: a\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nab",
    b"POST /early HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab",
    b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n",
)


async def _echo(call: Call) -> None:
    async for message in call.requests():
        await call.answer(message * 3)


async def _respond(request: Request) -> None:
    while not request.ended and request.headers[b":path"] != b"/early":
        await request.read_more()
    await request.respond(HTTPStatus.NOT_FOUND, TEXT, b"body")


def _http2_parts(rng: random.Random) -> list[bytes]:
    parts, newest = [GREETING, headers(1, "/echo")], 1
    for _ in range(rng.randrange(30)):
        stream, end = rng.randrange(1, newest + 1, 2), int(rng.random() < 0.2)
        content = rng.randbytes(rng.choice([0, 3, 200, 30_000]))
        packed = zlib.compress(content[:200])
        match rng.randrange(12):
            case 0 | 1 | 2:
                newest += 2
                name, value = rng.choice(
                    [("a", "b"), ("grpc-timeout", "1H"), ("content-type", ""), (":method", "HEAD")]
                )
                path = rng.choice(["/echo", "/echo", "/early"])
                parts.append(headers(newest, path, end, **{name: value}))
            case 3 | 4 | 5:
                parts.append(data(stream, framed(content)[: rng.choice([None, None, 4])], end))
            case 6:
                parts.append(data(stream, b"\1" + framed(packed)[1:], end))
            case 7:
                parts.append(frames.frame(frames.RESET, 0, stream, bytes(4)))
            case 8:
                parts.append(frames.widen(rng.choice([0, stream]), rng.choice(NUMBERS[1:6])))
            case 9:
                parts.append(frames.settings({rng.choice([1, 4, 4, 5]): rng.choice(NUMBERS)}))
            case 10:
                parts.append(frames.frame(frames.PING, 0, 0, bytes(8)))
            case _:
                kind, flags = rng.randrange(11), rng.randrange(64)
                payload = rng.randbytes(rng.choice([0, 1, 4, 5, 6, 8, 40]))
                parts.append(frames.frame(kind, flags, rng.choice([0, stream]), payload))
    return parts


def _mutated(rng: random.Random, part: bytes) -> bytes:
    if rng.random() > 0.05:
        return part
    at = rng.randrange(min(len(part), 100))
    return part[:at] + rng.randbytes(rng.randrange(2)) + part[at + rng.randrange(2) :]


async def _converse(rng: random.Random) -> None:
    errors: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
    server = Server(system_seams(), {"/echo": _echo}, _respond)
    client, is_http2 = MemoryClient(server.protocol()), rng.random() < 0.8
    parts = _http2_parts(rng) if is_http2 else rng.choices(HTTP1_REQUESTS, k=5)
    sent = parts[0] + b"".join(_mutated(rng, part) for part in parts[1:])
    cuts = sorted(rng.sample(range(1, len(sent)), rng.randrange(10)))
    for start, end in zip([0, *cuts], [*cuts, len(sent)], strict=True):
        await client.send(sent[start:end])
    if is_http2:
        assert len(client.frames(frames.LEAVE)) == client.is_closed
    client.close()
    await client.send(b"")
    assert (errors, server.budget.held_bytes, server.budget.connections) == ([], 0, {})
    assert asyncio.all_tasks() == {asyncio.current_task()}


def test_no_input_raises_or_leaks_and_all_output_is_valid() -> None:
    for rng in cases(150):
        asyncio.run(_converse(rng))


def _value(rng: random.Random, depth: int) -> Any:
    if depth and rng.random() < 0.7:
        names = ["compare", "success", "request_put", "requestTxn", "key", "lease", "target", '"}']
        fields = {rng.choice(names): _value(rng, depth - 1) for _ in range(rng.randrange(3))}
        return rng.choice([fields, [fields]])
    return rng.choice(
        [None, True, -1, 1 << 63, 1e300, 0.5, "", "YQ==", "Y", "MOD", '\\"{', "ü", []]
    )


def test_json_is_split_exactly_and_is_decoded_or_rejected() -> None:
    for rng in cases(150):
        value = {rng.choice(["compare", "success"]): [_value(rng, 4)]}
        text, scanner, buffer = json.dumps(value).encode(), json_codec.ObjectScanner(), bytearray()
        while (end := scanner.end(buffer)) is None:
            assert len(buffer) < len(text)
            buffer += (text + b'{"')[len(buffer) : len(buffer) + rng.randint(1, 9)]
        assert end == len(text)
        with contextlib.suppress(CallFailed):
            json_codec.decode(_mutated(rng, text), pb.TxnRequest, {})
