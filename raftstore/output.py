"""Batches a connection's writes per event loop iteration."""

from __future__ import annotations

import asyncio
from typing import cast


class TurnProtocol(asyncio.Protocol):
    """Buffers the output of one event loop iteration, and writes it with a single system call.

    With many small responses, a system call for each would cost more than producing the responses.
    """

    def __init__(self) -> None:
        self.transport: asyncio.Transport | None = None
        self._unwritten: list[bytes] = []
        self.writable = True

    # ---- for subclasses

    def opened(self) -> None:
        """Called when the connection is established."""

    def closed(self, error: Exception | None) -> None:
        """Called when the connection is closed."""

    # ---- sending

    def write(self, *parts: bytes) -> None:
        if not self._unwritten:
            asyncio.get_running_loop().call_soon(self.flush)
        self._unwritten += parts

    def write_now(self, data: bytes) -> None:
        self._unwritten.append(data)
        self.flush()

    def flush(self) -> None:
        """Write the collected output now."""
        unwritten, self._unwritten = self._unwritten, []
        if unwritten and self.transport is not None and not self.transport.is_closing():
            self.transport.write(b"".join(unwritten))

    def close(self) -> None:
        """Write the collected output, and close the connection."""
        self.flush()
        if self.transport is not None:
            self.transport.close()

    def abort(self) -> None:
        if self.transport is not None:
            self.transport.abort()

    # ---- asyncio

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self.opened()

    def connection_lost(self, exc: Exception | None) -> None:
        self.transport = None
        self.closed(exc)

    def pause_writing(self) -> None:
        self.writable = False

    def resume_writing(self) -> None:
        self.writable = True
