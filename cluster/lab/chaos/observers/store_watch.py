"""Watches all writes below a key prefix directly in the store, revision by revision."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from actors.tasks import Tasks
from raftstore.client import StoreClient
from raftstore.types import WatchBatch

ASK_S = 0.1


class StoreWatch:
    """A store watch that calls `note` with every batch of events, in order."""

    def __init__(
        self, client: StoreClient, prefix: bytes, note: Callable[[WatchBatch], None]
    ) -> None:
        self._client, self._note = client, note
        self._range = prefix, prefix[:-1] + bytes([prefix[-1] + 1])
        self._tasks = Tasks()
        self._reached = 0

    async def newest(self) -> int:
        """Return the store's current revision. Raises StoreError."""
        return (await self._client.range(*self._range, count_only=True)).revision

    def start(self, revision: int) -> None:
        """Start watching from the first revision after `revision`."""
        self._tasks.run("store's writes", self._follow(revision + 1))

    async def _follow(self, revision: int) -> None:
        async for batch in self._client.watch(*self._range, start_revision=revision):
            self._note(batch)
            self._reached = max(self._reached, batch.revision)

    async def complete(self) -> None:
        """Wait until `note` has received all writes made before this call. Raises StoreError."""
        newest = await self.newest()
        while self._reached < newest:
            await self._client.request_progress()
            await asyncio.sleep(ASK_S)

    async def stop(self) -> None:
        await self._tasks.stop()
