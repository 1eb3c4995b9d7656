"""Records the writes to the load's objects as the store reports them."""

from __future__ import annotations

import json

from cluster.chaos.followed import Followed
from cluster.chaos.history import Write
from cluster.chaos.load import NAMES
from raftstore.client import StoreClient
from raftstore.types import WatchBatch


class WriteHistory:
    """Records every write to the load's objects after `start`."""

    def __init__(self, client: StoreClient, namespace: str) -> None:
        self._prefix = f"/registry/configmaps/{namespace}/".encode()
        self._followed = Followed(client, self._prefix, self._note)
        self._writes: list[Write] = []

    async def start(self) -> None:
        self._followed.start(await self._followed.newest())

    def _note(self, batch: WatchBatch) -> None:
        for event in batch.events:
            name = event.kv.key.removeprefix(self._prefix).decode()
            if name in NAMES:
                value = json.loads(event.kv.value)["data"]["value"] if event.type == "put" else None
                self._writes.append(Write(event.kv.mod_revision, name, value))

    async def complete(self) -> list[Write]:
        """Return all writes so far. Raises StoreError if the store is unavailable."""
        await self._followed.complete()
        return self._writes

    async def stop(self) -> None:
        await self._followed.stop()
