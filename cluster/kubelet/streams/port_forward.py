"""Port forwarding. Each connection to the pod uses a data stream and an error stream."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol

from actors.seams.clock import Clock, TimerHandle
from actors.tasks import Tasks, alongside
from cluster.kubelet.streams.remote_command import PING_S
from cluster.streaming.link import Channel, Link
from cluster.streaming.spdy.connection import Connection, Stream
from cluster.streaming.spdy.session import Session

SPDY_PROTOCOL = "portforward.k8s.io"
TUNNEL_PROTOCOL = "SPDY/3.1+portforward.k8s.io"
"""SPDY tunnelled through WebSocket messages."""
STREAMS_MAX = 1024
PAIR_TIMEOUT_S = 30.0
_AFTER_END_S = 1.0


class Duplex(Protocol):
    """The client side of one forwarded connection."""

    async def read(self) -> bytes: ...

    async def write(self, data: bytes) -> None: ...

    async def finish(self) -> None: ...


class PodUnreachable(Exception):
    """The pod cannot be reached. The message is sent to the client."""


Dial = Callable[[int], Awaitable[Link]]
"""Connects to a port of the pod. Raises PodUnreachable."""


async def carry(client: Duplex, pod: Link) -> None:
    """Copy data in both directions. After the pod closes, wait only briefly for the client."""
    try:
        async with alongside(_up(client, pod)) as up:
            with contextlib.suppress(ConnectionError):
                while data := await pod.read():
                    await client.write(data)
                await client.finish()
            await asyncio.wait(up, timeout=_AFTER_END_S)
    finally:
        pod.abort()


async def _up(client: Duplex, pod: Link) -> None:
    with contextlib.suppress(ConnectionError):
        while data := await client.read():
            await pod.write(data)
        pod.end_writing()


class SpdyPortForward:
    """Serves port forwarding over SPDY.

    The headers `streamtype`, `port` and `requestid` identify each stream.
    """

    def __init__(self, channel: Channel, dial: Dial, clock: Clock) -> None:
        self._dial, self._clock = dial, clock
        session = Session(streams_max=STREAMS_MAX)
        self._connection = Connection(channel, session, self._opened)
        self._waiting: dict[str, tuple[Stream, TimerHandle]] = {}
        self._tasks = Tasks(clock)

    async def run(self) -> None:
        """Serve until the client disconnects. Raises SpdyError or ConnectionError."""
        self._spawn(self._pings())
        try:
            await self._connection.run()
        finally:
            for _, timer in self._waiting.values():
                timer.cancel()
            await self._tasks.stop()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.run("port forward", work, expected=ConnectionError)

    async def _pings(self) -> None:
        with contextlib.suppress(ConnectionError):
            while True:
                await self._clock.sleep(PING_S)
                await self._connection.ping()

    def _opened(self, stream: Stream) -> None:
        kind = stream.headers.get("streamtype", "")
        if kind not in ("data", "error"):
            self._spawn(stream.reset())
            return
        own = stream.stream_id if kind == "error" else stream.stream_id - 2
        request = stream.headers.get("requestid") or str(own)
        if request not in self._waiting:
            timer = self._clock.call_later(PAIR_TIMEOUT_S, self._give_up, request)
            self._waiting[request] = stream, timer
            return
        other, timer = self._waiting.pop(request)
        timer.cancel()
        data, error = (stream, other) if kind == "data" else (other, stream)
        self._spawn(self._forward(data, error))

    def _give_up(self, request: str) -> None:
        """Reset a data or error stream if the other stream of its pair is not opened in time."""
        stream, _ = self._waiting.pop(request)
        self._spawn(stream.reset())

    async def _forward(self, data: Stream, error: Stream) -> None:
        with contextlib.suppress(ConnectionError):
            try:
                pod = await self._dial(_port(data.headers.get("port", "")))
            except PodUnreachable as refused:
                await error.write(str(refused).encode())
                await error.finish()
                await data.reset()
                return
            await carry(_PairedStream(data, error), pod)
            await data.reset()
            await error.reset()


class _PairedStream:
    """Closes the error stream together with the data stream, because clients wait for both."""

    def __init__(self, data: Stream, error: Stream) -> None:
        self.read, self.write = data.read, data.write
        self._data, self._error = data, error

    async def finish(self) -> None:
        await self._data.finish(self._error)


def _port(text: str) -> int:
    if not text.isdigit() or not 0 < int(text) < 65536:
        raise PodUnreachable(f"invalid port {text!r}")
    return int(text)
