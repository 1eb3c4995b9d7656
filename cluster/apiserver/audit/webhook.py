"""The batching audit webhook, which never blocks requests."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.apiserver.audit.sender import Sender

BUFFERED, BATCH, MAX_WAIT_S = 10_000, 400, 30.0
QPS, BURST = 10.0, 15
"""Upstream's --audit-webhook-batch-* defaults."""


class AuditWebhook:
    """An audit backend that sends events to a webhook in batches.

    Events are dropped and counted if the buffer overflows or all retries fail. The config keys are
    `kubeconfig` (a path), `buffer_size`, `batch_max_size`, `batch_max_wait_s`, `throttle_qps`,
    `throttle_burst` and `initial_backoff_s`.
    """

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        """Create the backend. Raises OSError if the kubeconfig cannot be read."""
        self._seams = seams
        self._sender = Sender(seams, config)
        self._buffered = int(config.get("buffer_size") or BUFFERED)
        self._size = int(config.get("batch_max_size") or BATCH)
        self._wait_s = float(config.get("batch_max_wait_s") or MAX_WAIT_S)
        self._qps = float(config.get("throttle_qps") or QPS)
        self._burst = float(config.get("throttle_burst") or BURST)
        self._waiting: deque[dict[str, Any]] = deque()
        self._full = asyncio.Event()
        self._tasks = Tasks(seams.clock)
        self._overflowed = 0

    @property
    def dropped(self) -> int:
        return self._overflowed + self._sender.dropped

    def start(self) -> None:
        self._allowed, self._filled_s = self._burst, self._seams.clock.now()
        self._tasks.keep("audit webhook", self._run)

    async def stop(self) -> None:
        """Try once to send the buffered events, and stop."""
        await self._tasks.stop()
        while self._waiting:
            if not await self._sender.send(self._taken(), attempts=1):
                self._overflowed += len(self._waiting)
                return

    def put(self, event: dict[str, Any]) -> None:
        """Buffer an event without blocking."""
        if len(self._waiting) >= self._buffered:
            self._overflowed += 1
            return
        self._waiting.append(event)
        if len(self._waiting) >= self._size:
            self._full.set()

    def _taken(self) -> list[dict[str, Any]]:
        return [self._waiting.popleft() for _ in range(min(self._size, len(self._waiting)))]

    async def _run(self) -> None:
        while True:
            await self._until_due()
            await self._throttled()
            if self._waiting:
                batch = self._taken()
                try:
                    await self._sender.send(batch)
                except asyncio.CancelledError:  # `stop` sends it with the rest.
                    self._waiting.extendleft(reversed(batch))
                    raise

    async def _until_due(self) -> None:
        """Wait until a batch is full or the maximum waiting time has elapsed."""
        self._full.clear()
        if len(self._waiting) >= self._size:
            return
        timer = self._seams.clock.call_later(self._wait_s, self._full.set)
        try:
            await self._full.wait()
        finally:
            timer.cancel()

    async def _throttled(self) -> None:
        now_s = self._seams.clock.now()
        passed = (now_s - self._filled_s) * self._qps
        self._allowed, self._filled_s = min(self._burst, self._allowed + passed), now_s
        self._allowed -= 1
        if self._allowed < 0:
            await self._seams.clock.sleep(-self._allowed / self._qps)
