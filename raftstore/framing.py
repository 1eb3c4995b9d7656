"""Length-prefixed msgpack frames on a byte stream, which all of the store's connections use."""

from __future__ import annotations

import struct
from typing import Any

from raftstore import wire
from raftstore.errors import InvalidRequest
from raftstore.output import TurnProtocol

MAX_FRAME_BYTES = 64 << 20
_LENGTH = struct.Struct(">I")


class FrameProtocol(TurnProtocol):
    """Splits a stream into messages, and closes the connection on a protocol violation."""

    max_frame_bytes = MAX_FRAME_BYTES

    def __init__(self) -> None:
        super().__init__()
        self._buffer = bytearray()
        self.frame_bytes = 0
        """The size of the message that `received` is handling."""

    # ---- for subclasses

    def received(self, message: Any) -> None:
        """Handle a complete message. Raising InvalidRequest closes the connection."""
        raise NotImplementedError

    def flushed(self) -> None:
        """Called after all messages from one socket read have been passed to `received`."""

    # ---- sending

    def send(self, message: Any) -> None:
        self.send_packed(wire.pack(message))

    def send_packed(self, packed: bytes) -> None:
        self.write(_LENGTH.pack(len(packed)), packed)

    # ---- asyncio

    def data_received(self, data: bytes) -> None:
        try:
            if self._buffer:
                self._buffer += data
                del self._buffer[: self._split(self._buffer)]
            else:
                self._buffer += memoryview(data)[self._split(data) :]
            self.flushed()
        except InvalidRequest:
            self.abort()

    def _split(self, buffer: bytes | bytearray) -> int:
        """Dispatch the complete messages at the start of `buffer`, and return their total size."""
        offset, end = 0, len(buffer)
        with memoryview(buffer) as view:
            while end - offset >= _LENGTH.size:
                (size,) = _LENGTH.unpack_from(view, offset)
                if size > self.max_frame_bytes:
                    raise InvalidRequest(f"frame of {size} bytes is too large")
                start = offset + _LENGTH.size
                if end - start < size:
                    break
                offset, self.frame_bytes = start + size, size
                self.received(wire.unpack(view[start:offset]))
        return offset
