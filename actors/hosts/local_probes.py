"""Health probes over a Unix socket, between a supervisor and the actors on its own host.

A probe through Ray takes several times as much CPU time, and wakes six threads on each side. The
socket is only an optimization: after any error the supervisor falls back to Ray calls, which report
the cause.

An open probe connection can delay Ray calls to the actor by up to a second, so the supervisor
closes the connection before it makes a Ray call.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import os
import select
import socket
import struct
import time
from collections.abc import Awaitable, Callable

from actors.component import Health

log = logging.getLogger(__name__)

PAUSE_S = 60.0
"""How long a supervisor stays disconnected after a problem or a Ray call."""
_REPORT_SIZE_MAX = 16 * 1024 * 1024


def _address(pid: int) -> str:
    """Return the abstract socket address for a PID.

    Any process can use an abstract address, so both sides must check their peer's credentials.
    """
    return f"\0raykube-probe-{pid}"


def _peer(writer: asyncio.StreamWriter) -> tuple[int, int]:
    """Return the PID and user ID of the socket's peer."""
    data = writer.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    pid, user, _group = struct.unpack("iII", data)
    return pid, user


class ProbeServer:
    """Serves health probes in an actor.

    It runs on the event loop, so a blocked loop fails the probe.
    """

    def __init__(
        self, health: Callable[[], Awaitable[Health]], on_connection: Callable[[], None]
    ) -> None:
        self._health, self._on_connection = health, on_connection
        self._server: asyncio.Server | None = None
        self._connected: int | None = None

    async def start(self) -> None:
        try:
            self._server = await asyncio.start_unix_server(self._serve, _address(os.getpid()))
        except OSError as error:
            log.warning("failed to listen for probes, which will use Ray calls: %s", error)

    def stop(self) -> None:
        if self._server is not None:
            self._server.close()

    def wait_while_connected(self, timeout_s: float) -> None:
        """Block the calling thread until the supervisor disconnects, or for at most `timeout_s`."""
        if (descriptor := self._connected) is not None:
            poller = select.poll()
            poller.register(descriptor, select.POLLRDHUP)
            poller.poll(timeout_s * 1000)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            if _peer(writer)[1] != os.geteuid():
                return
            own = self._connected = writer.get_extra_info("socket").fileno()
            self._on_connection()
            try:
                while await reader.read(1):
                    writer.write(json.dumps(vars(await self._health())).encode() + b"\n")
                    await writer.drain()
            finally:
                if self._connected == own:
                    self._connected = None


class ProbeClient:
    """Sends the supervisor's health probes to one local actor."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._stream: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._paused_until_s = 0.0
        self._is_busy = False

    async def health(self) -> Health | None:
        """Probe the actor. Returns None if the caller must use a Ray call instead."""
        if self._is_busy or time.monotonic() < self._paused_until_s:
            return None
        self._is_busy, health = True, None
        try:
            with contextlib.suppress(OSError, ValueError):
                health = await self._probe()
            return health
        finally:
            self._is_busy = False
            if health is None or time.monotonic() < self._paused_until_s:
                self.pause()  # After a timeout, a late response must not reach the next probe.

    def pause(self) -> None:
        """Close the probe socket, and do not reconnect for `PAUSE_S` seconds.

        Use this before a Ray call to the actor, because such calls are delayed while the socket is
        connected.
        """
        self._paused_until_s = time.monotonic() + PAUSE_S
        if self._stream is not None:
            self._stream[1].close()
            self._stream = None

    async def _probe(self) -> Health | None:
        if self._stream is None:
            with socket.socket(socket.AF_UNIX) as own:  # uvloop rejects an abstract address.
                own.setblocking(False)
                own.connect(_address(self._pid))
                opening = asyncio.open_unix_connection(sock=own.dup(), limit=_REPORT_SIZE_MAX)
                self._stream = await opening
            if _peer(self._stream[1])[0] != self._pid:
                return None
        reader, writer = self._stream
        writer.write(b"?")
        return Health(**json.loads(await reader.readline()))
