"""Encodes and decodes HTTP/2 frames (RFC 9113, sections 4 and 6)."""

from __future__ import annotations

import struct
from collections.abc import Mapping

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RESET, SETTINGS, PUSH, PING, LEAVE, WINDOW, CONTINUATION = range(10)
"""The frame types. RESET, LEAVE and WINDOW are RST_STREAM, GOAWAY and WINDOW_UPDATE."""

ACK = END_STREAM = 1
END_HEADERS = 4
PADDED = 8
WITH_PRIORITY = 32

HEADER_TABLE_BYTES, ENABLE_PUSH, MAX_STREAMS, STREAM_WINDOW, FRAME_BYTES, HEADER_BYTES = range(1, 7)
"""The identifiers of settings."""

NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, FLOW_CONTROL_ERROR = range(4)
STREAM_CLOSED = 5
FRAME_SIZE_ERROR = 6
REFUSED_STREAM = 7
"""The request was not processed, so the client may retry it."""
CANCEL = 8
COMPRESSION_ERROR = 9
ENHANCE_YOUR_CALM = 11

HEAD_BYTES = 9
MAX_FRAME_BYTES = 1 << 14
FIRST_WINDOW_BYTES = 65_535
MAX_WINDOW_BYTES = (1 << 31) - 1
_HEAD = struct.Struct(">IBI")  # 24 bits of size and 8 of type, flags, stream
_SETTING = struct.Struct(">HI")
_FIXED_SIZES = {PRIORITY: 5, RESET: 4, PING: 8, WINDOW: 4}
_NOT_ON_STREAMS = frozenset((SETTINGS, PING, LEAVE))
_ONLY_ON_STREAMS = frozenset((DATA, HEADERS, PRIORITY, RESET, CONTINUATION))
_SETTING_RANGES = {
    ENABLE_PUSH: range(2),
    STREAM_WINDOW: range(MAX_WINDOW_BYTES + 1),
    FRAME_BYTES: range(MAX_FRAME_BYTES, 1 << 24),
}


class Violation(Exception):
    """An HTTP/2 connection error. `code` is sent in the GOAWAY frame."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return _HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


def response(stream: int, headers: bytes, data: bytes, trailers: bytes) -> bytes:
    """Return the three frames of a small response."""
    return (
        frame(HEADERS, END_HEADERS, stream, headers)
        + frame(DATA, 0, stream, data)
        + frame(HEADERS, END_HEADERS | END_STREAM, stream, trailers)
    )


def head(buffer: bytes, offset: int) -> tuple[int, int, int, int]:
    """Parse a frame header into its payload size, type, flags and stream ID. Raises Violation."""
    size_and_kind, flags, stream = _HEAD.unpack_from(buffer, offset)
    size, kind = size_and_kind >> 8, size_and_kind & 0xFF
    if size > MAX_FRAME_BYTES:
        raise Violation(FRAME_SIZE_ERROR, f"a frame of {size} bytes")
    stream &= MAX_WINDOW_BYTES
    if kind in (_NOT_ON_STREAMS if stream else _ONLY_ON_STREAMS):
        raise Violation(PROTOCOL_ERROR, f"a frame of type {kind} on stream {stream}")
    if size != _FIXED_SIZES.get(kind, size) or (kind == LEAVE and size < 8):
        raise Violation(FRAME_SIZE_ERROR, f"a frame of type {kind} with {size} bytes")
    return size, kind, flags, stream


def content(flags: int, payload: bytes) -> bytes:
    """Return a DATA or HEADERS payload without padding and priority. Raises Violation."""
    start, end = 0, len(payload)
    if flags & PADDED:
        start, end = 1, end - (payload[0] if payload else 1)
    if flags & WITH_PRIORITY:
        start += 5
    if start > end:
        raise Violation(PROTOCOL_ERROR, "more padding than payload")
    return payload[start:end] if start or end < len(payload) else payload


def widen(stream: int, by_bytes: int) -> bytes:
    """Return a WINDOW_UPDATE frame. Stream 0 means the whole connection."""
    return frame(WINDOW, 0, stream, by_bytes.to_bytes(4))


def settings(values: Mapping[int, int]) -> bytes:
    return frame(SETTINGS, 0, 0, b"".join(_SETTING.pack(*item) for item in values.items()))


def read_settings(payload: bytes) -> dict[int, int]:
    """Parse a SETTINGS payload. If a setting is repeated, the last value wins. Raises Violation."""
    if len(payload) % _SETTING.size:
        raise Violation(FRAME_SIZE_ERROR, "a truncated setting")
    values = list(_SETTING.iter_unpack(payload))
    for name, value in values:
        if name in _SETTING_RANGES and value not in _SETTING_RANGES[name]:
            code = FLOW_CONTROL_ERROR if name == STREAM_WINDOW else PROTOCOL_ERROR
            raise Violation(code, f"setting {name} has the invalid value {value}")
    return dict(values)
