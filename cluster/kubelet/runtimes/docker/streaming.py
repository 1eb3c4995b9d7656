"""Implements `interactive.Running` over hijacked Engine API connections.

Without a terminal, output is framed: stream (1 byte), three zero bytes, length (4), payload.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from actors.tasks import Tasks
from cluster.engine.interface.interactive import OutputQueue, StreamOptions
from cluster.streaming.link import SHORT_LINGER_S, Link

STDOUT, STDERR = 1, 2
_HEADER_BYTES = 8
Resize = Callable[[int, int], Awaitable[object]]
Ended = Callable[[], Awaitable[int]]


class OutputReader:
    """Splits a container's output into frames or lines. `read` returns b"" at the end."""

    def __init__(self, read: Callable[[], Awaitable[bytes]]) -> None:
        self._read = read
        self._buffer = bytearray()

    async def frame(self) -> tuple[int, bytes] | None:
        """Return (stream, payload), or None at the end."""
        while len(self._buffer) < (end := _HEADER_BYTES + int.from_bytes(self._buffer[4:8], "big")):
            if not await self._fill():
                return None
        frame = self._take(end)
        return frame[0], frame[_HEADER_BYTES:]

    async def line(self) -> bytes:
        """Return the next line with its line feed, if it has one, or b"" at the end."""
        while b"\n" not in self._buffer:
            if not await self._fill():
                return self._take(len(self._buffer))
        return self._take(self._buffer.index(b"\n") + 1)

    async def _fill(self) -> bool:
        data = await self._read()
        self._buffer += data
        return bool(data)

    def _take(self, size_bytes: int) -> bytes:
        data = bytes(self._buffer[:size_bytes])
        del self._buffer[:size_bytes]
        return data


class _Input:
    def __init__(self, link: Link) -> None:
        self._link = link

    async def write(self, data: bytes) -> None:
        await self._link.write(data)

    def close(self) -> None:
        self._link.end_writing()


class HijackedStreams:
    """The streams of a Docker exec or attach session.

    `ended` returns the exit code after all output has been read.
    """

    def __init__(self, link: Link, wanted: StreamOptions, resize: Resize, ended: Ended) -> None:
        self._link, self._output = link, OutputReader(link.read)
        self._resize, self._ended, self._tty = resize, ended, wanted.tty
        self.stdin = _Input(link) if wanted.stdin else None
        self.stdout = OutputQueue() if wanted.stdout else None
        self.stderr = OutputQueue() if wanted.stderr and not wanted.tty else None
        self._tasks = Tasks()
        self._pump = self._tasks.run("docker stream", self._distribute())

    async def _distribute(self) -> None:
        outputs = {STDOUT: self.stdout, STDERR: self.stderr}
        with contextlib.suppress(ConnectionError):
            while (frame := await self._next()) is not None:
                output = outputs.get(frame[0])
                if output is not None and frame[1]:
                    await output.put(frame[1])
        for output in outputs.values():
            if output is not None:
                await output.put(b"")

    async def _next(self) -> tuple[int, bytes] | None:
        if not self._tty:
            return await self._output.frame()
        data = await self._link.read()
        return (STDOUT, data) if data else None

    def resize(self, columns: int, rows: int) -> None:
        self._tasks.run("resize", self._send_size(columns, rows))

    async def _send_size(self, columns: int, rows: int) -> None:
        with contextlib.suppress(OSError):  # It may have exited in the meantime.
            await self._resize(columns, rows)

    async def wait(self) -> int:
        await asyncio.wait([self._pump])
        return await self._ended()

    async def close(self) -> None:
        await self._tasks.stop()
        self._link.close(SHORT_LINGER_S)
