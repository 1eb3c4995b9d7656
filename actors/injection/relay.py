"""A base class that intercepts the data between a transport and its protocol."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any, cast


class Relay(asyncio.Protocol):
    """The protocol of the real transport, and the transport of the real protocol."""

    _transport: asyncio.Transport

    def __init__(self, protocol: asyncio.Protocol) -> None:
        self.protocol = protocol

    # ---- as a protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.protocol.connection_made(cast(asyncio.Transport, self))

    def connection_lost(self, exc: Exception | None) -> None:
        self.protocol.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        self.protocol.data_received(data)

    def eof_received(self) -> bool | None:
        return self.protocol.eof_received()

    def pause_writing(self) -> None:
        self.protocol.pause_writing()

    def resume_writing(self) -> None:
        self.protocol.resume_writing()

    # ---- as a transport

    def write(self, data: bytes) -> None:
        self._transport.write(data)

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.write(b"".join(parts))

    def __getattr__(self, name: str) -> Any:
        """Delegate all other transport methods, such as `abort`, to the real transport."""
        if name == "_transport":  # The connection has not been made yet.
            raise AttributeError(name)
        return getattr(self._transport, name)
