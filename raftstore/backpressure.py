"""Produces responses only as fast as the client reads them, so a slow client costs no memory."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

MAX_MADE_BYTES = 4 << 20
"""The limit per event loop iteration. Only the next iteration shows whether the client reads."""


class Backpressure:
    """Runs the work that produces one connection's responses, in order."""

    def __init__(self, takes: Callable[[], bool]) -> None:
        """Create an empty queue. `takes` returns whether the client can accept more output."""
        self._takes = takes
        self._owed: deque[Callable[[], None]] = deque()
        self._made_bytes = 0
        self._scheduled = False

    def run(self, work: Callable[[], None]) -> None:
        """Run `work` now, or defer it until the client has read the earlier responses."""
        if self._owed or self._made_bytes > MAX_MADE_BYTES or not self._takes():
            self._owed.append(work)
            self._go_on_soon()
        else:
            work()

    def made(self, size_bytes: int) -> None:
        """Add a response's size to the bytes produced in this event loop iteration, which are
        limited.

        Call this for every response.
        """
        self._made_bytes += size_bytes

    def go_on(self) -> None:
        """Run the deferred work. Call this when the client reads again."""
        self._scheduled = False
        self._made_bytes = 0
        while self._owed and self._made_bytes <= MAX_MADE_BYTES and self._takes():
            self._owed.popleft()()
        if self._owed and self._takes():
            self._go_on_soon()

    def forget(self) -> None:
        """Discard the deferred work, because the client has disconnected."""
        self._owed.clear()

    def _go_on_soon(self) -> None:
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self.go_on)
