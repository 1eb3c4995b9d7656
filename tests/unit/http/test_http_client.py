"""The HTTP/1.1 client: URLs, request encoding, redirects and limits of response bodies."""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from collections.abc import AsyncIterator

import pytest

from actors import collector
from actors.seams.network import SystemNetwork
from cluster.http.client import Url, connect, encode_request, fetch
from cluster.http.client_connection import BodyTooLarge, Connection, ConnectionLost

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n3\r\ndef\r\n"
LAST_CHUNK = b"0\r\n\r\n"


@contextlib.asynccontextmanager
async def server(response: bytes) -> AsyncIterator[tuple[Url, list[bytes]]]:
    """Send `response` on each connection and close it. Yields the URL and the request heads."""
    heads: list[bytes] = []

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            heads.append(await reader.readuntil(b"\r\n\r\n"))
            writer.write(response)

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as listener:
        yield Url(False, "127.0.0.1", listener.sockets[0].getsockname()[1]), heads


@pytest.mark.parametrize(
    ("text", "normalized"),
    [
        ("http://Example.com", "http://example.com:80/"),
        ("https://a/b?c=d#e", "https://a:443/b?c=d"),
        ("https://[::1]:6443/x", "https://[::1]:6443/x"),
    ],
)
def test_a_url_is_normalized(text: str, normalized: str) -> None:
    assert str(Url.parse(text)) == normalized


@pytest.mark.parametrize("text", ["", "a:80", "ftp://a", "http://", "http://a:x", "http://a:70000"])
def test_an_invalid_url_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"URL|Port"):
        Url.parse(text)


def test_a_redirect_needs_its_status_and_an_http_location() -> None:
    url = Url.parse("https://a:8443/b/c?d")
    assert url.redirect(302, {"location": "e?f"}) == Url(True, "a", 8443, "/b/e?f")
    assert url.redirect(308, {"location": "http://z"}) == Url(False, "z", 80)
    assert url.redirect(201, {"location": "/e"}) is None
    assert url.redirect(302, {}) is None
    for location in ("file:///x", "/a\tb"):
        with pytest.raises(ValueError, match="not an http"):
            url.redirect(302, {"location": location})


def test_a_request_has_a_length_only_if_it_can_have_a_body() -> None:
    assert encode_request("GET", "/a b", "h") == b"GET /a%20b HTTP/1.1\r\nHost: h\r\n\r\n"
    assert encode_request("POST", "/", "h").endswith(b"Content-Length: 0\r\n\r\n")
    assert encode_request("DELETE", "/", "h", body=b"{}").endswith(b"Length: 2\r\n\r\n{}")
    assert b"Length" not in encode_request("POST", "/", "h", body=None)


@pytest.mark.parametrize("line_break", ["\r", "\n", "\r\n"])
@pytest.mark.parametrize("part", range(5))
def test_a_line_break_in_any_part_of_a_request_is_rejected(part: int, line_break: str) -> None:
    parts = ["GET", "/", "h", "Name", "value"]
    parts[part] += f"{line_break}Injected:1"
    with pytest.raises(ValueError, match="line break"):
        encode_request(parts[0], parts[1], parts[2], [(parts[3], parts[4])])


def test_fetch_replaces_headers_and_keeps_the_start_of_the_body() -> None:
    async def main() -> None:
        async with server(CHUNKED) as (url, heads):
            headers = [("Accept", "a"), ("accept", "b"), ("Host", "other")]
            response = await fetch(SystemNetwork(), url, headers=headers, keep_bytes=4)
        assert (response.status, response.body) == (200, b"abcd")
        assert heads == [b"GET / HTTP/1.1\r\nHost: other\r\naccept: b\r\nconnection: close\r\n\r\n"]

    asyncio.run(main())


@pytest.mark.parametrize("response", [b"", CHUNKED, b"SSH-2.0\r\n"])
def test_fetch_fails_without_a_complete_response(response: bytes) -> None:
    async def main() -> None:
        async with server(response) as (url, _):
            with pytest.raises(OSError, match=r"closed|not HTTP"):
                await fetch(SystemNetwork(), url, keep_bytes=100)

    asyncio.run(main())


def test_a_body_may_reach_its_limit_but_not_exceed_it() -> None:
    async def read(size_bytes_max: int) -> bytes:
        async with server(CHUNKED + LAST_CHUNK) as (url, _):
            connection = await connect(SystemNetwork(), url.host, url.port, None)
            with contextlib.closing(connection):
                connection.send(encode_request("GET", "/", url.authority))
                return await connection.body(size_bytes_max)

    assert asyncio.run(read(6)) == b"abcdef"
    with pytest.raises(BodyTooLarge, match="5 bytes"):
        asyncio.run(read(5))


def test_a_lost_connection_is_freed_without_garbage_collection() -> None:
    async def main() -> None:
        connection = Connection()
        connection.data_received(CHUNKED)
        connection.connection_lost(None)
        with contextlib.suppress(ConnectionLost):
            await connection.body(100)
        reference = weakref.ref(connection)
        del connection
        assert reference() is None

    with collector.paused():
        asyncio.run(main())
