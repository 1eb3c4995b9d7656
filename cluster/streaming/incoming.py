"""A bounded buffer for data that arrives on a stream or as a request body."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

HIGH_WATER_BYTES = 256 * 1024


class Incoming:
    """A receive buffer of about 256 KiB.

    It calls `pause` when it is full, and `resume` when there is room again.
    """

    def __init__(self, pause: Callable[[], None], resume: Callable[[], None]) -> None:
        self._pause, self._resume = pause, resume
        self._pieces: deque[bytes] = deque()
        self._held_bytes = 0
        self._ended = self._broken = False
        self._changed = asyncio.Event()

    def feed(self, data: bytes) -> None:
        self._pieces.append(data)
        self._held_bytes += len(data)
        if self._held_bytes > HIGH_WATER_BYTES:
            self._pause()
        self._changed.set()

    def end(self) -> None:
        self._ended = True
        self._changed.set()

    def broke(self) -> None:
        """Record that the sender disconnected. Reads fail only if the stream was incomplete."""
        self._broken = not self._ended
        self._changed.set()

    async def read(self) -> bytes:
        """Return buffered data, or b"" at the end. Raises ConnectionError after a disconnect."""
        while not self._pieces:
            if self._broken:
                raise ConnectionResetError("the client disconnected")
            if self._ended:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = b"".join(self._pieces)
        self._pieces.clear()
        self._held_bytes = 0
        self._resume()
        return data
