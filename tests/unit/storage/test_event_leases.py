"""Objects that expire share the store's leases."""

from __future__ import annotations

import asyncio
from typing import Any

from actors.seams import system_seams
from cluster.storage.event_leases import REUSE_OBJECTS, SharedLeases
from raftstore.testing import MemoryStore


class DistantStore(MemoryStore):
    async def lease_grant(self, *args: Any) -> Any:
        await asyncio.sleep(0)
        return await super().lease_grant(*args)


def test_concurrent_writes_share_a_new_lease() -> None:
    async def lease_ids(count: int) -> set[int]:
        leases = SharedLeases(DistantStore(), system_seams(), 3600)
        return set(await asyncio.gather(*(leases.current() for _ in range(count))))

    assert len(asyncio.run(lease_ids(REUSE_OBJECTS))) == 1
    assert len(asyncio.run(lease_ids(REUSE_OBJECTS + 1))) == 2
