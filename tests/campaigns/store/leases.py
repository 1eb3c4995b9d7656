"""Leases in real time: renewed for a while and then left to expire, while leaders die and pause.

A lease must not expire within its TTL of a confirmed renewal. It may expire at most TTL + 2 s late,
because an election takes time and a new leader resets every lease.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass

from actors.seams import system_seams
from actors.seams.randomness import Randomness
from actors.tasks import Tasks
from raftstore.client import StoreClient
from raftstore.errors import LeaseNotFound, Unavailable, UnknownOutcome

LATE_S = 2.0
OVERDUE_S = 40.0
"""The campaign stops waiting this long after the last renewal of any lease."""
TTLS_S = (2, 3, 4)


@dataclass
class Life:
    """The timeline of one lease, on the client's clock.

    `renewed_s` is when the last confirmed renewal was sent. `perhaps_s` is when the last renewal
    that may have taken effect completed.
    """

    lease: int
    ttl_s: int
    renewed_s: float
    perhaps_s: float
    ended_s: float = 0.0


class LeaseLoad:
    """Grants `number` leases over `over_s` seconds and tracks them until they expire."""

    def __init__(self, endpoints: Sequence[str], randomness: Randomness) -> None:
        self.lives: dict[bytes, Life] = {}
        self._client, self._watching = StoreClient(endpoints), StoreClient(endpoints)
        self._randomness = randomness
        self._tasks = Tasks()

    async def start(self) -> None:
        await self._client.start(system_seams())
        await self._watching.start(system_seams())
        begun = await self._client.put(b"begun", b"begun")
        self._tasks.run("watch", self._follow(begun.revision + 1))

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._client.stop()
        await self._watching.stop()

    async def run(self, number: int, over_s: float) -> None:
        """Run until the last lease is no longer renewed."""
        starts = sorted(self._randomness.uniform(0.0, over_s) for _ in range(number))
        plans = [(at_s, self._randomness.choice(TTLS_S)) for at_s in starts]
        kept_s = [self._randomness.uniform(0.0, over_s - at_s) for at_s in starts]
        await asyncio.gather(
            *(
                self._live(at_s, ttl_s, keep_s)
                for (at_s, ttl_s), keep_s in zip(plans, kept_s, strict=True)
            )
        )

    async def ended(self) -> None:
        """Wait until all leases have expired or are long overdue."""
        last_s = max(life.perhaps_s for life in self.lives.values())
        while any(not life.ended_s for life in self.lives.values()):
            if time.monotonic() > last_s + OVERDUE_S:
                return
            await asyncio.sleep(0.05)

    async def _live(self, at_s: float, ttl_s: int, keep_s: float) -> None:
        await asyncio.sleep(at_s)
        asked_s = time.monotonic()
        try:
            lease = await self._client.lease_grant(ttl_s)
        except (Unavailable, UnknownOutcome):
            return
        key = b"lease/%x" % lease.id
        life = self.lives[key] = Life(lease.id, lease.ttl_s, asked_s, time.monotonic())
        try:
            await self._client.put(key, key, lease=lease.id)
        except LeaseNotFound:
            life.ended_s = time.monotonic()
        except (Unavailable, UnknownOutcome):
            del self.lives[key]  # There may be no key whose deletion could be observed.
            return
        while time.monotonic() < asked_s + keep_s and not life.ended_s:
            await asyncio.sleep(life.ttl_s / 4)
            if not await self._renew(life):
                return

    async def _renew(self, life: Life) -> bool:
        """Renew a lease and return whether it may still exist."""
        asked_s = time.monotonic()
        try:
            await self._client.lease_keep_alive(life.lease)
            life.renewed_s = asked_s
        except Unavailable:
            pass
        except LeaseNotFound:
            return False
        life.perhaps_s = time.monotonic()
        return True

    async def _follow(self, revision: int) -> None:
        watch = self._watching.watch(b"lease/", b"lease0", start_revision=revision)
        async with aclosing(watch) as batches:
            async for batch in batches:
                for event in batch.events:
                    if event.type == "delete" and event.kv.key in self.lives:
                        self.lives[event.kv.key].ended_s = time.monotonic()

    # ---- what was seen

    def check(self, *, timed: bool) -> list[str]:
        """Describe the leases that expired early or never, and, if `timed`, late."""
        return [problem for life in self.lives.values() for problem in _judge(life, timed)]

    def late_s(self) -> list[float]:
        """Return how long after its TTL each lease expired."""
        ended = [life for life in self.lives.values() if life.ended_s]
        return [life.ended_s - life.perhaps_s - life.ttl_s for life in ended]


def _judge(life: Life, timed: bool) -> list[str]:
    if not life.ended_s:
        return [f"never expired: {life}"]
    early_s = life.renewed_s + life.ttl_s - life.ended_s
    late_s = life.ended_s - life.perhaps_s - life.ttl_s
    if early_s > 0:
        return [f"{early_s:.3f} s early: {life}"]
    if timed and late_s > life.ttl_s + LATE_S:
        return [f"{late_s:.3f} s late: {life}"]
    return []
