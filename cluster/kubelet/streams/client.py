"""The protocol-independent interface to the client of a remote command."""

from __future__ import annotations

import json
from typing import Protocol

from cluster.kubelet.streams.statuses import Status

Size = tuple[int, int]
"""A terminal's columns and rows."""


class ClientLeft(ConnectionError):
    """The connection closed before the command finished."""


class CommandClient(Protocol):
    """A connected client. Only the streams that it requested are used."""

    async def opened(self) -> None:
        """Wait until all streams are open. Raises TimeoutError or ConnectionError."""
        ...

    async def read_input(self) -> bytes:
        """Return data for stdin, or b"" when the client has closed it."""
        ...

    async def write_output(self, data: bytes, *, error: bool) -> None:
        """Write to stdout or stderr, waiting for the client. Raises ConnectionError."""
        ...

    async def next_size(self) -> Size | None:
        """Return the next terminal size, or None if there will be no more."""
        ...

    async def finish(self, status: Status) -> None:
        """Send the final status and close the streams."""
        ...

    async def ping(self) -> None:
        """Send a ping, so that a disconnected client is detected."""
        ...

    async def left(self) -> None:
        """Wait until the client has disconnected."""
        ...


def parse_size(data: bytes) -> Size | None:
    """Parse `{"Width": 80, "Height": 24}`, or return None for anything else."""
    try:
        found = json.loads(data)
        return int(found["Width"]), int(found["Height"])
    except (ValueError, KeyError, TypeError):
        return None
