"""A connection as a pair of byte streams with backpressure in both directions."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Protocol, cast

from actors.seams.clock import Clock
from actors.tasks import alongside
from cluster.streaming.incoming import HIGH_WATER_BYTES, Incoming

URGENT_BYTES = 1 << 20
LINGER_S = 600.0
SHORT_LINGER_S = 5.0


class Channel(Protocol):
    """A bidirectional byte stream, such as a `Link` or the messages of a WebSocket."""

    async def read(self) -> bytes:
        """Return received data, or b"" at the end. Raises ConnectionError on a broken
        connection.
        """
        ...

    async def write(self, data: bytes, *, urgent: bool = False) -> None:
        """Write data, waiting if the peer reads too slowly. Raises ConnectionError.

        Urgent data waits only once 1 MiB is buffered. Without this exception, a reader that sends a
        reply, such as a pong, would block whenever writers have filled the connection.
        """
        ...

    def close(self) -> None: ...


class Link(asyncio.Protocol):
    """A connection that buffers at most about 256 KiB in each direction."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._incoming = Incoming(self._pause, self._resume)
        self._broken: Exception | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self._paused = False
        self._half_open = False
        self._linger: asyncio.TimerHandle | None = None
        self.activity = 0
        """Counts non-urgent traffic, for detecting idle connections."""
        self.closed = asyncio.Event()

    # -- what the transport calls ------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=HIGH_WATER_BYTES)
        self._half_open = self._transport.get_extra_info("sslcontext") is None

    def data_received(self, data: bytes) -> None:
        self.activity += 1
        self._incoming.feed(data)

    def eof_received(self) -> bool:
        self._incoming.end()
        return self._half_open  # TLS does not support half-closed connections.

    def connection_lost(self, exc: Exception | None) -> None:
        self._incoming.end()
        self._broken = exc or ConnectionResetError("the connection was closed")
        if self._linger is not None:
            self._linger.cancel()
        self.closed.set()
        self._writable.set()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    # -- for whoever has the link --------------------------------------------------------------

    async def read(self) -> bytes:
        return await self._incoming.read()

    async def write(self, data: bytes, *, urgent: bool = False) -> None:
        self._check()
        self.activity += not urgent
        self._open().write(data)
        if urgent and self._open().get_write_buffer_size() < URGENT_BYTES:
            return
        if not self._writable.is_set():
            await self._writable.wait()
            self._check()

    def end_writing(self) -> None:
        """Half-close the connection. The peer can still send."""
        transport = self._open()
        if not self.closed.is_set() and transport.can_write_eof():
            with contextlib.suppress(OSError):
                transport.write_eof()

    def close(self, linger_s: float = LINGER_S) -> None:
        """Flush and close. The connection is aborted if the peer has not read within `linger_s`."""
        if not self.closed.is_set() and self._linger is None:
            self._open().close()
            self._linger = asyncio.get_running_loop().call_later(linger_s, self.abort)

    def abort(self) -> None:
        self._open().abort()

    def _pause(self) -> None:
        if not self._paused:
            self._paused = True
            self._open().pause_reading()

    def _resume(self) -> None:
        if self._paused:
            self._paused = False
            if not self.closed.is_set():
                self._open().resume_reading()

    def _check(self) -> None:
        if self._broken is not None or self._open().is_closing():
            raise ConnectionResetError(str(self._broken or "the connection is closed"))

    def _open(self) -> asyncio.Transport:
        assert self._transport is not None
        return self._transport


async def end_when_idle(link: Link, clock: Clock, idle_s: float) -> None:
    """Return once the connection has been idle for `idle_s`, with a tolerance of 25%."""
    quiet = 0
    while quiet < 4:
        seen = link.activity
        await clock.sleep(idle_s / 4)
        quiet = quiet + 1 if link.activity == seen else 0


async def relay(client: Link, backend: Link) -> None:
    """Copy data in both directions until either side closes, and then close both.

    The backend's remaining output is delivered, unless the client has disconnected.
    """
    works = _pump(client, backend), _pump(backend, client), _closed(client)
    try:
        async with alongside(*works) as [there, back, gone]:
            await asyncio.wait([there, back, gone], return_when=asyncio.FIRST_COMPLETED)
            if not gone.done() and there.done() and not there.result():
                await asyncio.wait([back, gone], return_when=asyncio.FIRST_COMPLETED)
    finally:
        client.close()
        backend.close(SHORT_LINGER_S)


async def _closed(link: Link) -> bool:
    return await link.closed.wait()


async def _pump(source: Link, sink: Link) -> bool:
    """Copy data. Return True at the end of the source, or False if a connection broke."""
    try:
        while data := await source.read():
            await sink.write(data)
    except ConnectionError:
        return False
    return True
