"""An asyncio interface to the streams of a SPDY connection over any byte channel."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping

from cluster.streaming.incoming import Incoming
from cluster.streaming.link import Channel
from cluster.streaming.spdy import session as states
from cluster.streaming.spdy.errors import SpdyError
from cluster.streaming.spdy.session import Event, Session


class Stream:
    """A SPDY stream. Its two directions close independently; `finish` closes the outgoing one."""

    def __init__(self, owner: Connection, stream_id: int, headers: Mapping[str, str]) -> None:
        self.stream_id, self.headers = stream_id, headers
        self._owner = owner
        self._space = asyncio.Event()
        self._space.set()
        self._incoming = Incoming(self._space.clear, self._space.set)

    async def read(self) -> bytes:
        """Return received data, or b"" when the stream or the connection has closed."""
        data = await self._incoming.read()
        if data:
            await self._owner.consumed(self.stream_id, len(data))
        return data

    async def write(self, data: bytes) -> None:
        """Write data, waiting while the connection is full. Raises ConnectionError."""
        await self._owner.send(self.stream_id, data)

    async def finish(self, *others: Stream) -> None:
        """Close the outgoing direction, and that of `others` in the same packet."""
        await self._owner.finish(self.stream_id, *(each.stream_id for each in others))

    async def reset(self) -> None:
        """Close both directions."""
        self._end()
        await self._owner.reset(self.stream_id)

    def _end(self) -> None:
        self._incoming.end()
        self._space.set()


class Connection:
    """A SPDY connection. `run` reads frames and calls `on_stream` for each stream the peer
    opens.

    Reading pauses while any stream's buffer is full. Senders without flow control can only be
    slowed by TCP, which also pauses the connection's other streams.
    """

    def __init__(
        self, channel: Channel, session: Session, on_stream: Callable[[Stream], None]
    ) -> None:
        self._channel, self._session, self._on_stream = channel, session, on_stream
        self._streams: dict[int, Stream] = {}

    async def run(self) -> None:
        """Read frames until the connection closes. Raises SpdyError or ConnectionError."""
        try:
            while data := await self._channel.read():
                await self._receive(data)
        except SpdyError:
            await self._flush(urgent=True)
            raise
        finally:
            for stream in self._streams.values():
                stream._end()

    async def _receive(self, data: bytes) -> None:
        for event in self._session.receive(data):
            stream = self._handle(event)
            if stream is not None:
                await self._flush(urgent=True)
                await stream._space.wait()
        await self._flush(urgent=True)

    def _handle(self, event: Event) -> Stream | None:
        """Handle an event. Return the stream that received data, because it may now be full."""
        if isinstance(event, states.Opened):
            stream = Stream(self, event.stream_id, event.headers)
            self._streams[event.stream_id] = stream
            self._on_stream(stream)
        elif isinstance(event, states.Received):
            found = self._streams[event.stream_id]
            found._incoming.feed(event.data)
            return found
        elif isinstance(event, states.Finished | states.Reset):
            self._streams[event.stream_id]._end()
            self._tidy(event.stream_id)
        return None

    def _tidy(self, stream_id: int) -> None:
        if stream_id not in self._session.stream_ids:
            self._streams.pop(stream_id, None)

    async def open(self, headers: Mapping[str, str]) -> Stream:
        stream = Stream(self, self._session.open(headers), headers)
        self._streams[stream.stream_id] = stream
        await self._flush()
        return stream

    async def send(self, stream_id: int, data: bytes) -> None:
        self._session.send(stream_id, data)
        await self._flush()

    async def finish(self, *stream_ids: int) -> None:
        for stream_id in stream_ids:
            self._session.finish(stream_id)
            self._tidy(stream_id)
        await self._flush()

    async def reset(self, stream_id: int) -> None:
        self._session.reset(stream_id)
        self._tidy(stream_id)
        await self._flush()

    async def consumed(self, stream_id: int, size_bytes: int) -> None:
        self._session.consumed(stream_id, size_bytes)
        await self._flush(urgent=True)

    async def ping(self) -> None:
        self._session.ping()
        await self._flush(urgent=True)

    async def _flush(self, *, urgent: bool = False) -> None:
        output = self._session.output()
        if output:
            await self._channel.write(output, urgent=urgent)
