"""The audit log file: JSON lines, written in batches and rotated by size."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Mapping
from typing import Any

from actors.tasks import Tasks
from cluster.machinery.codec import json_codec

log = logging.getLogger(__name__)

BUFFERED = 10_000
SIZE_BYTES, BACKUPS = 100 << 20, 10


class AuditLog:
    """An audit backend that writes events to a file, between `start` and `stop`.

    Events are buffered while a batch is written. When the buffer is full, new events are dropped
    and counted, so that the log never blocks the server. The config keys are `log` (a path),
    `max_size_bytes`, `max_backups` and `log_mode`. In any mode but `batch`, which is the default, a
    request waits until its events are written.
    """

    def __init__(self, config: Mapping[str, Any]) -> None:
        self._path = str(config["log"])
        self._size_bytes = int(config.get("max_size_bytes") or SIZE_BYTES)
        self._backups = int(config.get("max_backups") or BACKUPS)
        self._waiting: list[dict[str, Any]] = []
        self._is_blocking = config.get("log_mode", "batch") != "batch"
        self._waiters: list[asyncio.Future[None]] = []
        self._wake = asyncio.Event()
        self._tasks = Tasks()
        self.dropped = 0

    def start(self) -> None:
        self._tasks.keep("audit log", self._run)

    async def stop(self) -> None:
        """Write the buffered events and stop."""
        await self._tasks.stop()
        self._write(self._taken())

    def put(self, event: dict[str, Any]) -> asyncio.Future[None] | None:
        """Buffer an event. In a blocking mode, return a future for its write."""
        if len(self._waiting) >= BUFFERED:
            self.dropped += 1
            return None
        self._waiting.append(event)
        self._wake.set()
        if not self._is_blocking:
            return None
        self._waiters.append(asyncio.get_running_loop().create_future())
        return self._waiters[-1]

    def _taken(self) -> list[dict[str, Any]]:
        taken, self._waiting = self._waiting, []
        return taken

    async def _run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake.clear()
            batch, waiters, self._waiters = self._taken(), self._waiters, []
            written = asyncio.get_running_loop().run_in_executor(None, self._write, batch)
            try:
                await asyncio.shield(written)
            except asyncio.CancelledError:
                await asyncio.wait([written])
                raise
            finally:
                for waiter in waiters:
                    if not waiter.done():
                        waiter.set_result(None)

    def _write(self, events: list[dict[str, Any]]) -> None:
        if not events:
            return
        data = b"".join(json_codec.encode(event) + b"\n" for event in events)
        try:
            self._rotate(len(data))
            descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
            with os.fdopen(descriptor, "ab") as file:
                file.write(data)
        except OSError as error:
            self.dropped += len(events)
            log.error("failed to write %d audit events: %s", len(events), error)

    def _rotate(self, more_bytes: int) -> None:
        """Rotate the log file if the next write would exceed its size limit.

        The newest backup has the suffix `.1`.
        """
        try:
            size = os.path.getsize(self._path)
        except FileNotFoundError:
            return
        if size + more_bytes <= self._size_bytes:
            return
        for number in range(self._backups, 0, -1):
            older = f"{self._path}.{number}"
            newer = f"{self._path}.{number - 1}" if number > 1 else self._path
            if os.path.exists(newer):
                os.replace(newer, older)
