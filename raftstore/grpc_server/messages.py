"""gRPC's message framing: a compression flag, the length, and the content."""

from __future__ import annotations

import zlib

from raftstore.grpc_server.status import CallFailed, StatusCode

MAX_MESSAGE_BYTES = 2 << 20
_PREFIX_BYTES = 5
_GZIP_OR_ZLIB = 47


def framed(message: bytes) -> bytes:
    return b"\0" + len(message).to_bytes(4) + message


def framed_size(buffer: bytearray) -> int:
    """Return the size of the first message with its prefix, as far as it is known yet.

    Raises CallFailed if the message is too large.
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
