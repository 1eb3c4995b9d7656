"""Store leases for objects that expire. Objects written at about the same time share a lease."""

from __future__ import annotations

import asyncio

from actors.seams import Seams
from raftstore.types import Store

REUSE_OBJECTS = 1000
REUSE_S = 60.0


class SharedLeases:
    """Provides store leases that are shared between expiring objects.

    An object lives for at least `ttl_s`. Because its lease is reused, it may live longer, by at
    most REUSE_S or 5% of the TTL.
    """

    def __init__(self, store: Store, seams: Seams, ttl_s: int) -> None:
        self._store, self._seams, self._ttl_s = store, seams, ttl_s
        self._reuse_s = min(REUSE_S, max(ttl_s * 0.05, 1.0))
        self._lease_id = 0
        self._until_s = 0.0
        self._granting = asyncio.Lock()
        self._left = 0

    async def current(self) -> int:
        """Return the ID of the lease to attach a new object to, and grant a new lease if needed."""
        if self._is_used_up():
            async with self._granting:  # Concurrent writes share one new lease.
                if self._is_used_up():
                    until_s = self._seams.clock.now() + self._reuse_s
                    lease = await self._store.lease_grant(round(self._ttl_s + self._reuse_s))
                    self._lease_id, self._until_s, self._left = lease.id, until_s, REUSE_OBJECTS
        self._left -= 1
        return self._lease_id

    def _is_used_up(self) -> bool:
        return self._left <= 0 or self._seams.clock.now() >= self._until_s

    def forget(self) -> None:
        """Discard the current lease, because it has expired."""
        self._left = 0
