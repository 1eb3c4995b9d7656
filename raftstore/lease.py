"""Expires leases according to the leader's monotonic clock. A lease never expires early.

A new leader does not know when the last keep-alives arrived, so it restarts the TTL of every lease.
A member accepts a keep-alive only after it has confirmed its leadership. Any keep-alive that a
former leader accepted is therefore older than the new leader's restart of the TTL.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable

from actors.seams import Clock
from actors.seams.clock import TimerHandle
from raftstore.errors import LeaseNotFound
from raftstore.mvcc.leases import LeaseTable
from raftstore.types import Lease

RETRY_S = 1.0
"""A revocation that was not committed is proposed again after this time."""


class Lessor:
    """Tracks the deadlines of all leases while this member is the leader."""

    def __init__(
        self, clock: Clock, table: Callable[[], LeaseTable], revoke: Callable[[int], None]
    ) -> None:
        self._clock, self._table, self._revoke = clock, table, revoke
        self._deadlines_s: dict[int, float] = {}
        self._expired: set[int] = set()
        self._queue: list[tuple[float, int]] = []
        self._timer: TimerHandle | None = None
        self._leading = False

    def lead(self) -> None:
        """Take over as the leader, and restart the TTL of every lease."""
        self._leading = True
        self._deadlines_s, self._queue, self._expired = {}, [], set()
        for lease_id in self._table():
            self._extend(lease_id)
        self._arm()

    def stop(self) -> None:
        """Stop expiring leases, because this member is no longer the leader."""
        self._leading = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def changed(self, lease_id: int, exists: bool) -> None:
        """Record that a lease was granted or revoked."""
        if not self._leading:
            return
        if exists:
            self._extend(lease_id)
            self._arm()
        else:
            self._deadlines_s.pop(lease_id, None)
            self._expired.discard(lease_id)

    def keep_alive(self, lease_id: int) -> Lease:
        """Restart a lease's TTL.

        Raises LeaseNotFound if the lease is missing or is being revoked.
        """
        ttl_s = self._table().ttl_s(lease_id)
        if lease_id in self._expired:
            raise LeaseNotFound(f"lease {lease_id} has expired")
        self._extend(lease_id)
        return Lease(lease_id, ttl_s, ttl_s)

    def time_to_live(self, lease_id: int) -> Lease:
        table = self._table()
        if lease_id not in table:
            return Lease(lease_id, -1, 0)
        left_s = self._deadlines_s.get(lease_id, self._clock.now()) - self._clock.now()
        keys = table.keys(lease_id)
        return Lease(lease_id, max(0, int(left_s)), table.ttl_s(lease_id), keys)

    def _extend(self, lease_id: int) -> None:
        """Reset a lease's deadline to a full TTL from now.

        An existing queue entry is left in place, and is recognized as outdated when it becomes due.
        """
        deadline_s = self._clock.now() + self._table().ttl_s(lease_id)
        queued = lease_id in self._deadlines_s
        self._deadlines_s[lease_id] = deadline_s
        if not queued:
            heapq.heappush(self._queue, (deadline_s, lease_id))

    def _arm(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._queue:
            delay_s = max(0.0, self._queue[0][0] - self._clock.now())
            self._timer = self._clock.call_later(delay_s, self._expire)

    def _expire(self) -> None:
        now_s = self._clock.now()
        while self._queue and self._queue[0][0] <= now_s:
            _, lease_id = heapq.heappop(self._queue)
            deadline_s = self._deadlines_s.get(lease_id)
            if deadline_s is None:
                continue
            if deadline_s > now_s:
                heapq.heappush(self._queue, (deadline_s, lease_id))
                continue
            self._expired.add(lease_id)
            heapq.heappush(self._queue, (now_s + RETRY_S, lease_id))
            self._revoke(lease_id)
        self._arm()
