"""A gRPC call: messages and a status on an HTTP/2 stream."""

from __future__ import annotations

import re
import zlib
from collections.abc import AsyncIterator
from urllib.parse import quote

from raftstore.grpc_server import frames
from raftstore.grpc_server.headers import block
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.grpc_server.stream import WINDOW_BYTES, Stream

MAX_TEXT = 1000
MAX_RESPONSE_BYTES = (1 << 31) - 1
_PLAIN = "".join(map(chr, range(0x20, 0x7F))).replace("%", "")
_HEAD = {":status": "200", "content-type": "application/grpc"}
_OPENED = block(_HEAD)
_OK = block({"grpc-status": "0"})
_TIMEOUT = re.compile(rb"(\d{1,8})([HMSmun])")
_UNITS_S = {b"H": 3600.0, b"M": 60.0, b"S": 1.0, b"m": 1e-3, b"u": 1e-6, b"n": 1e-9}

MAX_MESSAGE_BYTES = 2 << 20
_PREFIX_BYTES = 5
_GZIP_OR_ZLIB = 47


class Call(Stream):
    __slots__ = ()

    def peek(self) -> bytes | None:
        """Return the request if it is complete and has one uncompressed message, which stays."""
        body = self.body
        # The compression flag is the highest byte of this number.
        if self.ended and int.from_bytes(body[:_PREFIX_BYTES]) == len(body) - _PREFIX_BYTES:
            return bytes(body[_PREFIX_BYTES:])
        return None

    def succeed(self, message: bytes) -> None:
        """Send the only response message and the status OK, without waiting for the client."""
        if not self.gone:
            self.connection.respond(self, _OPENED, framed(message), _OK)

    def timeout_s(self) -> float | None:
        """Return the client's `grpc-timeout`. Raises CallFailed if it is malformed."""
        text = self.headers.get(b"grpc-timeout")
        if text is None:
            return None
        match = _TIMEOUT.fullmatch(text)
        if match is None:
            raise CallFailed(StatusCode.INTERNAL, f"malformed grpc-timeout: {text!r}")
        return int(match[1]) * _UNITS_S[match[2]]

    async def request(self) -> bytes:
        """Return the next request message.

        Raises CallFailed on an error or if there is no message.
        """
        message = await self._next_message()
        if message is None:
            raise CallFailed(StatusCode.INTERNAL, "the request has no message")
        return message

    async def requests(self) -> AsyncIterator[bytes]:
        """Yield all messages. Raises CallFailed."""
        while (message := await self._next_message()) is not None:
            yield message

    async def _next_message(self) -> bytes | None:
        while len(self.body) < (size_bytes := framed_size(self.body)):
            if self.ended and self.body:
                raise CallFailed(StatusCode.INTERNAL, "the request ends inside a message")
            if self.ended:
                return None
            if size_bytes <= WINDOW_BYTES:
                await self.read_more()
                continue
            async with self.connection.large_messages:
                while len(self.body) < size_bytes and not self.ended:
                    await self.read_more(size_bytes - len(self.body) + WINDOW_BYTES)
        return unframed(self.take(size_bytes))

    async def answer(self, message: bytes) -> None:
        """Send a response message, and wait while flow control blocks it."""
        if not self.started:
            self.open(_OPENED)
        await self.write(framed(message))

    async def answer_in_parts(self, size_bytes: int, parts: AsyncIterator[bytes]) -> None:
        """Send one message of `size_bytes` bytes in parts.

        Each part is produced only after the previous part has been sent.
        """
        if size_bytes > MAX_RESPONSE_BYTES:
            sizes = f"{size_bytes} vs. {MAX_RESPONSE_BYTES}"
            text = f"grpc: trying to send message larger than max ({sizes})"
            raise CallFailed(StatusCode.RESOURCE_EXHAUSTED, text)
        if not self.started:
            self.open(_OPENED)
        await self.write(b"\0" + size_bytes.to_bytes(4))
        async for part in parts:
            await self.write(part)

    def close(
        self, code: StatusCode = StatusCode.OK, text: str = "", http_status: int = 200
    ) -> None:
        if self.gone:
            return
        if self.started and not code:
            self.finish(_OK)
            return
        status = {"grpc-status": str(int(code)), "grpc-message": quote(text[:MAX_TEXT], _PLAIN)}
        self.finish(
            block(status if self.started else _HEAD | {":status": str(http_status)} | status)
        )

    def expire(self) -> None:
        """End the call at its deadline, even if the client is not reading."""
        if self.unsent:
            self.connection.reset(self.id, frames.CANCEL)
        self.close(StatusCode.DEADLINE_EXCEEDED, "context deadline exceeded")
        self.cancel_handler()


# gRPC's message framing: a compression flag, the length, and the content.


def framed(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4) + message


def framed_size(buffer: bytearray) -> int:
    """Return the size of the first message in `buffer`, including its prefix.

    If the prefix is still incomplete, return the size of the prefix. Raises CallFailed if the
    message is too large.
    """
    if len(buffer) < _PREFIX_BYTES:
        return _PREFIX_BYTES
    size_bytes = int.from_bytes(buffer[1:_PREFIX_BYTES])
    if size_bytes > MAX_MESSAGE_BYTES:
        text = f"grpc: received message larger than max ({size_bytes} vs. {MAX_MESSAGE_BYTES})"
        raise CallFailed(StatusCode.RESOURCE_EXHAUSTED, text)
    return _PREFIX_BYTES + size_bytes


def unframed(message: bytes) -> bytes:
    """Return the decompressed content of a framed message. Raises CallFailed."""
    if not message[0]:
        return message[_PREFIX_BYTES:]
    unpacking = zlib.decompressobj(_GZIP_OR_ZLIB)
    try:
        found = unpacking.decompress(message[_PREFIX_BYTES:], MAX_MESSAGE_BYTES + 1)
    except zlib.error as error:
        raise CallFailed(StatusCode.INTERNAL, f"grpc: cannot decompress: {error}") from error
    if len(found) > MAX_MESSAGE_BYTES:
        raise CallFailed(StatusCode.RESOURCE_EXHAUSTED, "grpc: larger than max once decompressed")
    if not unpacking.eof:
        raise CallFailed(StatusCode.INTERNAL, "grpc: cannot decompress: the data is truncated")
    return found
