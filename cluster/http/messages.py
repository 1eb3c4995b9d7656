"""The request and response types that handlers use."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol
from urllib.parse import parse_qsl

from cluster.http.pieces import LazyParts, Part
from cluster.streaming.incoming import Incoming
from cluster.streaming.link import Link

UNKNOWN_METHOD = "UNKNOWN"
"""Replaces all nonstandard methods, so that clients cannot invent verbs or metric labels."""
Headers = Mapping[str, str]
_PARAMETERS_MAX = 10_000
"""Each argument of `kubectl exec` is a query parameter."""

REASONS = {
    101: "Switching Protocols",
    200: "OK",
    201: "Created",
    202: "Accepted",
    304: "Not Modified",
    400: "Bad Request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not Found",
    405: "Method Not Allowed",
    406: "Not Acceptable",
    408: "Request Timeout",
    409: "Conflict",
    410: "Gone",
    413: "Request Entity Too Large",
    415: "Unsupported Media Type",
    422: "Unprocessable Entity",
    429: "Too Many Requests",
    431: "Request Header Fields Too Large",
    500: "Internal Server Error",
    502: "Bad Gateway",
    503: "Service Unavailable",
    504: "Gateway Timeout",
}


class Stream(Protocol):
    """A chunked response that is being sent. All methods except `drain` return immediately."""

    closed: asyncio.Future[None]
    """Completes when the connection closes, so that a producer can stop."""

    @property
    def writable(self) -> bool:
        """Whether the write buffer has room for more data."""
        ...

    def on_writable(self, callback: Callable[[], None]) -> None:
        """Register a callback that runs each time the write buffer has drained."""
        ...

    def write(self, data: bytes) -> None:
        """Send one chunk."""
        ...

    def write_chunks(self, framed: bytes) -> None:
        """Send bytes that `chunk` has already framed, so that many streams can share one
        encoding.
        """
        ...

    def abort(self) -> None:
        """Drop the connection, for a client that does not read the response."""
        ...

    async def drain(self) -> None:
        """Wait until the write buffer has drained. Raises ConnectionError on a disconnect."""
        ...


def chunk(data: bytes) -> bytes:
    """Frame data as one chunk of the chunked transfer coding."""
    return b"%x\r\n%b\r\n" % (len(data), data)


TakeOver = Callable[[Headers], Link]
"""Sends a 101 response with these headers and hands over the connection until the handler returns.
Raises ConnectionError.
"""
StreamOpener = Callable[[int, Headers], Stream]


@dataclass(slots=True)
class Request:
    """An HTTP request."""

    method: str
    path: str
    query: dict[str, list[str]]
    headers: dict[str, str]
    """Keyed by lower-case name. The values of a repeated header are joined with commas."""
    body: bytes
    peer_certificate: Mapping[str, object] | None
    """See `certificates.of_peer`."""
    open_stream: StreamOpener
    warnings: list[str] = field(default_factory=list)
    peer_address: str = ""
    audit: Any = None
    """The API server's audit record, if the request is audited."""
    trace: Any = None
    """The API server's trace, if the request is traced."""
    waits_s: list[float] = field(default_factory=list)
    """Time that the request spent in API server queues and webhooks."""
    answer_headers: dict[str, str] = field(default_factory=dict)
    raw_path: str = ""
    raw_query: str = ""
    """The path and query as sent, still escaped."""
    take_over: TakeOver | None = None
    body_stream: Incoming | None = None
    """Replaces `body` if the body is streamed."""
    closed: asyncio.Future[None] | None = None
    """Completes when the client disconnects."""
    repeated: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The individual values of repeated headers."""

    def parameter(self, name: str, default: str = "") -> str:
        """Return the first value of a query parameter."""
        values = self.query.get(name)
        return values[0] if values else default

    def values(self, header: str) -> list[str]:
        """Return each value of a header as it was sent, without splitting at commas."""
        if header not in self.headers:
            return []
        return list(self.repeated.get(header) or [self.headers[header]])

    def flag(self, name: str) -> bool:
        """Parse a boolean query parameter like Go's strconv.ParseBool."""
        return self.parameter(name) in ("1", "t", "T", "true", "TRUE", "True")


@dataclass(slots=True)
class Response:
    """A complete response. `body` may be shared and is never modified.

    `rest` is sent after `body`, so that the items of a long list need not be concatenated.
    """

    status: int
    body: bytes
    content_type: str = "application/json"
    headers: dict[str, str] = field(default_factory=dict)
    rest: Sequence[Part] | LazyParts = ()
    passed_on: bool = False
    """Whether the response was proxied from another server and must not be changed."""

    @property
    def size_bytes(self) -> int:
        if isinstance(self.rest, LazyParts):
            return len(self.body) + self.rest.size_bytes
        return len(self.body) + sum(map(len, self.rest))

    @property
    def whole(self) -> bytes:
        return b"".join((self.body, *self.rest))


Handler = Callable[[Request], Awaitable[Response | None]]
"""Returns None if it responded with a stream, which closes when the handler returns."""


def parse_query(text: str) -> dict[str, list[str]]:
    """Parse a query string into a list of values per parameter. Empty values are kept."""
    query: dict[str, list[str]] = {}
    if text:
        for name, value in parse_qsl(text, keep_blank_values=True, max_num_fields=_PARAMETERS_MAX):
            query.setdefault(name, []).append(value)
    return query


def encode_head(status: int, headers: Headers) -> bytes:
    """Encode the status line and headers.

    Line breaks are replaced with spaces, because header values may contain client input.
    """
    lines = [f"HTTP/1.1 {status} {REASONS.get(status, 'Status')}"]
    lines += [f"{k}: {v}" for k, v in headers.items()]
    text = "\r\n".join(lines)
    if text.count("\r") + text.count("\n") > 2 * len(headers):
        text = "\r\n".join(line.replace("\r", " ").replace("\n", " ") for line in lines)
    return f"{text}\r\n\r\n".encode("utf-8", "replace")
