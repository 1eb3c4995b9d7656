"""The server's side of an HTTP/2 connection."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from raftstore.grpc_server import frames
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.flow import Credit, Outflow
from raftstore.grpc_server.frames import Violation
from raftstore.grpc_server.headers import EMPTY_TABLE, MAX_BYTES, HeaderReader
from raftstore.grpc_server.limits import MAX_CONNECTION_BYTES, Budget, PingPolicy
from raftstore.grpc_server.stream import Stream, StreamConnection

MAX_STREAMS = 10_000
MAX_UNSENT_BYTES = 64 << 20
MAX_LARGE_MESSAGES = 4
"""How many messages larger than a stream's window are received concurrently. Others wait."""
_logger = logging.getLogger(__name__)


class Connection(StreamConnection):
    """An HTTP/2 server connection, which calls `serve` for each request.

    The call follows all frames of a socket read, so a small request usually has its whole body.
    `now` returns the monotonic time in seconds.
    """

    def __init__(
        self,
        serve: Callable[[Stream], None],
        now: Callable[[], float],
        budget: Budget,
    ) -> None:
        super().__init__(budget)
        self._serve, self._now = serve, now
        self._unserved: list[Stream] = []
        self.outflow = Outflow(self.write)
        self.large_messages = asyncio.Semaphore(MAX_LARGE_MESSAGES)
        self._streams: dict[int, Stream] = {}
        self._newest = 0
        self._leaving = False
        self._buffer = b""
        self._has_preface = self._has_settings = False
        self._headers = HeaderReader()
        self._block: tuple[int, int, bytearray] | None = None
        """The flags, stream and start of a header block that needs CONTINUATION frames."""
        self._credit = Credit(frames.MAX_WINDOW_BYTES)
        self._pings = PingPolicy()
        self._table_update = b""

    # ---- the connection

    def leave(self) -> None:
        self._leaving = True
        if self._has_preface:
            self._send_goaway(frames.NO_ERROR)

    def _send_goaway(self, code: int, text: str = "") -> None:
        payload = self._newest.to_bytes(4) + code.to_bytes(4) + text[:200].encode()
        self.write(frames.frame(frames.LEAVE, 0, 0, payload))

    def closed(self, error: Exception | None) -> None:
        super().closed(error)
        for number in list(self._streams):
            self._abort(number)
        self.outflow = Outflow(lambda data: None)  # The old one formed a reference cycle with us.

    def flush(self) -> None:
        super().flush()
        if self.writable:
            self.outflow.next_turn()

    def pause_writing(self) -> None:
        """Stop reading from a client that does not read its responses."""
        super().pause_writing()
        self.set_reading(False)

    def resume_writing(self) -> None:
        super().resume_writing()
        self.set_reading(True)
        self.outflow.next_turn()

    # ---- streams

    @property
    def _is_full(self) -> bool:
        return len(self._streams) >= MAX_STREAMS or self.outflow.unsent_bytes > MAX_UNSENT_BYTES

    def write_headers(self, number: int, flags: int, block: bytes) -> None:
        block, self._table_update = self._table_update + block, b""
        self.outflow.has_responded = True
        self.write(frames.frame(frames.HEADERS, flags | frames.END_HEADERS, number, block))

    def end(self, stream: Stream, trailers: bytes) -> None:
        """Complete a response, and reset the stream if the client is still sending the request."""
        self.write_headers(stream.id, frames.END_STREAM, trailers)
        self._forget(stream.id)
        if not stream.ended:
            self.reset(stream.id, frames.NO_ERROR)

    def respond(self, stream: Stream, head: bytes, data: bytes, trailers: bytes) -> None:
        """Send the whole response to a complete request."""
        if self._table_update or len(data) > self.outflow.allowance(stream):
            stream.open(head)
            stream.send(data)
            stream.finish(trailers)
            return
        self.outflow.spend(stream, len(data))
        self._forget(stream.id)
        response = frames.response(stream.id, head, data, trailers)
        if self._streams:
            self.write(response)
        else:  # No other response can share the system call.
            self.write_now(response)

    def reset(self, number: int, code: int) -> None:
        self.write(frames.frame(frames.RESET, 0, number, code.to_bytes(4)))
        self._abort(number)

    def _abort(self, number: int) -> None:
        stream = self._forget(number)
        if stream is not None:
            stream.cancel_handler()

    def _forget(self, number: int) -> Stream | None:
        stream = self._streams.pop(number, None)
        if stream is not None:
            stream.release()
            self.outflow.forget(stream)
        return stream

    # ---- frames from the client

    def data_received(self, data: bytes) -> None:
        buffer = self._buffer + data if self._buffer else data
        try:
            self._buffer = buffer[self._read(buffer) :]
        except Violation as error:
            _logger.info("closing an HTTP/2 connection after a protocol error: %s", error)
            self._send_goaway(error.code, str(error))
            self.close()
            self.closed(None)
        self.budget.enforce()
        unserved, self._unserved = self._unserved, []
        for stream in unserved:
            if not stream.gone:
                self._serve(stream)

    def _read(self, buffer: bytes) -> int:
        """Process the complete frames at the start of `buffer`, and return their size."""
        offset = 0 if self._has_preface else self._read_preface(buffer)
        while self._has_preface and len(buffer) - offset >= frames.HEAD_BYTES:
            size, kind, flags, number = frames.head(buffer, offset)
            start = offset + frames.HEAD_BYTES
            if len(buffer) - start < size:
                break
            offset = start + size
            if self._block is not None and kind != frames.CONTINUATION:
                raise Violation(frames.PROTOCOL_ERROR, "a header block is interrupted")
            if not self._has_settings and kind != frames.SETTINGS:
                raise Violation(frames.PROTOCOL_ERROR, "the first frame is not SETTINGS")
            if kind in _HANDLERS:
                _HANDLERS[kind](self, flags, number, buffer[start:offset])
        return offset

    def _read_preface(self, buffer: bytes) -> int:
        size = len(frames.PREFACE)
        if not frames.PREFACE.startswith(buffer[:size]):
            raise Violation(frames.PROTOCOL_ERROR, "invalid connection preface")
        if len(buffer) < size:
            return 0
        self._has_preface = True
        limits = {frames.MAX_STREAMS: MAX_STREAMS, frames.HEADER_BYTES: MAX_BYTES}
        more_bytes = frames.MAX_WINDOW_BYTES - frames.FIRST_WINDOW_BYTES
        self.write(frames.settings(limits), frames.widen(0, more_bytes))
        return size

    def _on_headers(self, flags: int, number: int, payload: bytes) -> None:
        start = frames.content(flags, payload)
        if flags & frames.END_HEADERS:
            self._on_block(flags, number, start)
        else:
            self._block = flags, number, bytearray(start)

    def _on_continuation(self, flags: int, number: int, payload: bytes) -> None:
        if self._block is None or self._block[1] != number:
            raise Violation(frames.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        first_flags, _, block = self._block
        block += payload
        if len(block) > MAX_BYTES:
            raise Violation(frames.PROTOCOL_ERROR, f"the headers exceed {MAX_BYTES} bytes")
        if flags & frames.END_HEADERS:
            self._block = None
            self._on_block(first_flags, number, bytes(block))

    def _on_block(self, flags: int, number: int, block: bytes) -> None:
        headers = self._headers.read(block)
        ended = bool(flags & frames.END_STREAM)
        if number % 2 == 0:
            raise Violation(frames.PROTOCOL_ERROR, f"a request on the even stream {number}")
        if number <= self._newest:
            if b":method" in headers or not ended:  # Only trailers may follow on an old stream.
                raise Violation(frames.PROTOCOL_ERROR, f"a request on the old stream {number}")
            self._deliver(number, b"", 0, ended)
            return
        self._newest = number
        if self._leaving or self._is_full:
            self.reset(number, frames.REFUSED_STREAM)
        elif b":method" not in headers or b":path" not in headers:
            self.reset(number, frames.PROTOCOL_ERROR)
        else:
            is_call = headers.get(b"content-type", b"").startswith(b"application/grpc")
            stream = self._streams[number] = (Call if is_call else Stream)(self, number, headers)
            self._unserved.append(stream)
            if ended:
                self._deliver(number, b"", 0, ended)

    def _on_data(self, flags: int, number: int, payload: bytes) -> None:
        self._check_not_idle(number)
        if granted := self._credit.take(len(payload)):
            self.write(frames.widen(0, granted))
        data = frames.content(frames.PADDED, payload) if flags & frames.PADDED else payload
        self._deliver(number, data, len(payload), bool(flags & frames.END_STREAM))

    def _deliver(self, number: int, data: bytes, window_bytes: int, ended: bool) -> None:
        stream = self._streams.get(number)
        if stream is None:  # The frame may have been in flight when we closed the stream.
            return
        stream.receive_window -= window_bytes
        if stream.ended:
            self.reset(number, frames.STREAM_CLOSED)
        elif stream.receive_window < 0:
            self.reset(number, frames.FLOW_CONTROL_ERROR)
        elif self.held_bytes + len(data) > MAX_CONNECTION_BYTES:
            self.reset(number, frames.ENHANCE_YOUR_CALM)
        else:
            stream.received(data, ended)

    def _check_not_idle(self, number: int) -> None:
        if number > self._newest or number % 2 == 0:
            raise Violation(frames.PROTOCOL_ERROR, f"a frame on the idle stream {number}")

    def _on_reset(self, flags: int, number: int, payload: bytes) -> None:
        self._check_not_idle(number)
        self._abort(number)

    def _on_settings(self, flags: int, number: int, payload: bytes) -> None:
        if flags & frames.ACK:
            if payload:
                raise Violation(frames.FRAME_SIZE_ERROR, "a SETTINGS ACK with a payload")
            return
        self._has_settings = True
        values = frames.read_settings(payload)
        if frames.HEADER_TABLE_BYTES in values:  # We use no table, but must confirm a new size.
            self._table_update = EMPTY_TABLE
        self.write(frames.frame(frames.SETTINGS, frames.ACK, 0))
        if frames.STREAM_WINDOW in values:
            self._resize_windows(values[frames.STREAM_WINDOW])

    def _resize_windows(self, window_bytes: int) -> None:
        by_bytes = window_bytes - self.outflow.stream_window
        self.outflow.stream_window = window_bytes
        for stream in list(self._streams.values()):
            self.outflow.widen_stream(stream, by_bytes)

    def _on_window(self, flags: int, number: int, payload: bytes) -> None:
        by_bytes = int.from_bytes(payload) & frames.MAX_WINDOW_BYTES
        if not by_bytes:
            raise Violation(frames.PROTOCOL_ERROR, "a WINDOW_UPDATE of 0 bytes")
        if not number:
            self.outflow.widen(by_bytes)
            return
        self._check_not_idle(number)
        if number in self._streams:
            self.outflow.widen_stream(self._streams[number], by_bytes)

    def _on_ping(self, flags: int, number: int, payload: bytes) -> None:
        if flags & frames.ACK:
            return
        self.write(frames.frame(frames.PING, frames.ACK, 0, payload))
        has_responded, self.outflow.has_responded = self.outflow.has_responded, False
        if not self._pings.allows(self._now(), has_responded):
            # gRPC clients recognize this text and double their keepalive interval.
            raise Violation(frames.ENHANCE_YOUR_CALM, "too_many_pings")

    def _on_push(self, flags: int, number: int, payload: bytes) -> None:
        raise Violation(frames.PROTOCOL_ERROR, "PUSH_PROMISE from a client")


_HANDLERS: dict[int, Callable[[Connection, int, int, bytes], None]] = {
    frames.DATA: Connection._on_data,
    frames.HEADERS: Connection._on_headers,
    frames.RESET: Connection._on_reset,
    frames.SETTINGS: Connection._on_settings,
    frames.PUSH: Connection._on_push,
    frames.PING: Connection._on_ping,
    frames.WINDOW: Connection._on_window,
    frames.CONTINUATION: Connection._on_continuation,
}
"""PRIORITY, GOAWAY and unknown frame types are ignored."""
