"""HTTP/2 flow control (RFC 9113, section 5.2)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from raftstore.grpc_server import frames
from raftstore.grpc_server.frames import MAX_WINDOW_BYTES, Violation

TURN_BYTES = 256 << 10
"""The most data that is written to the socket at once."""


class Sending(Protocol):
    """A stream with data to send. `window` is the stream's flow-control window in bytes."""

    id: int
    window: int
    unsent: bytearray

    def drained(self) -> None:
        """Called when all data has been sent."""


class Outflow:
    """Sends the data of a connection's streams in round-robin order."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        self._write = write
        self._window = self.stream_window = frames.FIRST_WINDOW_BYTES
        self._room = TURN_BYTES
        self._waiting: dict[Sending, None] = {}
        self.unsent_bytes = 0
        self.has_responded = False
        """Whether data or headers were sent since the last ping."""

    def send(self, stream: Sending, data: bytes) -> None:
        stream.unsent += data
        self.unsent_bytes += len(data)
        self._send(stream)

    def _send(self, stream: Sending) -> None:
        unsent = stream.unsent
        while unsent:
            size = min(len(unsent), self.allowance(stream))
            if size <= 0:
                self._waiting[stream] = None
                return
            self.spend(stream, size)
            self.unsent_bytes -= size
            self._write(frames.frame(frames.DATA, 0, stream.id, bytes(unsent[:size])))
            del unsent[:size]
        stream.drained()

    def allowance(self, stream: Sending) -> int:
        """Return the size of the largest DATA frame that the stream may send now."""
        return min(stream.window, self._window, self._room, frames.MAX_FRAME_BYTES)

    def spend(self, stream: Sending, size_bytes: int) -> None:
        stream.window -= size_bytes
        self._window -= size_bytes
        self._room -= size_bytes
        self.has_responded = True

    def next_turn(self) -> None:
        """Renew the byte budget, and send more of the streams' data now that the socket has
        room.
        """
        self._room = TURN_BYTES
        if self._waiting:
            self._go_on()

    def _go_on(self) -> None:
        """Serve the waiting streams in round-robin order."""
        for stream in list(self._waiting):
            if self._window <= 0 or self._room <= 0:
                return
            self._send_again(stream)

    def _send_again(self, stream: Sending) -> None:
        del self._waiting[stream]
        self._send(stream)

    def forget(self, stream: Sending) -> None:
        self._waiting.pop(stream, None)
        self.unsent_bytes -= len(stream.unsent)
        stream.unsent.clear()

    # ---- what the client says

    def widen(self, by_bytes: int) -> None:
        """Increase the connection's window. Raises Violation."""
        self._window = _widened(self._window, by_bytes)
        self._go_on()

    def widen_stream(self, stream: Sending, by_bytes: int) -> None:
        """Increase a stream's window. Raises Violation."""
        stream.window = _widened(stream.window, by_bytes)
        if stream in self._waiting:
            self._send_again(stream)


def _widened(window: int, by_bytes: int) -> int:
    if window + by_bytes > MAX_WINDOW_BYTES:
        raise Violation(frames.FLOW_CONTROL_ERROR, "a window of more than 2 GiB")
    return window + by_bytes


class Credit:
    """Replenishes a receive window each time half of it has been used."""

    def __init__(self, window_bytes: int) -> None:
        self._half_bytes = window_bytes // 2
        self._taken_bytes = 0

    def take(self, size_bytes: int) -> int:
        """Account for received bytes, and return the window increment to send, or 0."""
        self._taken_bytes += size_bytes
        if self._taken_bytes < self._half_bytes:
            return 0
        granted, self._taken_bytes = self._taken_bytes, 0
        return granted
