"""Queries each store member directly.

A member that responds must know the latest revision, and all members must hold the same data at the
end.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping

from actors.tasks import Tasks
from cluster.lab.chaos.load.history import Call
from raftstore.client import StoreClient
from raftstore.endpoint import MemberClient
from raftstore.errors import Compacted, FutureRevision, StoreError, Unavailable
from raftstore.types import HashKv, Range
from raftstore.verify import hashes

ASKED_S = 0.05
ANSWER_S = 10.0
"""Longer than any injected pause, to catch a resumed member that responds with stale data."""
BEHIND_S = 5.0
NEWEST = Range(b"\0", count_only=True)


class Members:
    """Probes the store members. `calls` records the reads that received a response."""

    def __init__(self, store: StoreClient, places: Mapping[str, str]) -> None:
        """Create the prober. `places` maps member names to client addresses."""
        self._store, self._places = store, places
        self.calls: list[Call] = []

    def begin(self, tasks: Tasks) -> None:
        for name in self._places:
            tasks.run("member", self._keep_asking(name, tasks), name)

    async def _keep_asking(self, name: str, tasks: Tasks) -> None:
        """Send queries to a store member at a fixed interval, without waiting for the responses.

        Queries therefore also reach a paused member, which tests that its late responses are not
        stale.
        """
        async with self._store.member(self._places[name], ANSWER_S) as member:
            while True:
                tasks.run("question", self._ask(name, member), name)
                await asyncio.sleep(ASKED_S)

    async def _ask(self, name: str, member: MemberClient) -> None:
        call = Call("revision", "*", time.monotonic(), server=name)
        try:
            found = await member.execute(NEWEST, serializable=False)
        except StoreError:  # The member is not the leader, or is under a fault.
            return
        call.returned_s, call.outcome, call.revision = time.monotonic(), "ok", found.revision
        self.calls.append(call)

    async def differences(self) -> list[str]:
        """Describe any differences between the reachable members' data.

        Raises StoreError if the store has no leader.
        """
        newest = (await self._store.execute(NEWEST)).revision
        told, behind = [], []
        for name in self._places:
            try:
                told.append((name, await self._hash(name, newest)))
            except FutureRevision as error:
                behind.append(f"{name} did not reach revision {newest}: {error}")
            except (Compacted, Unavailable):
                continue
        return [*behind, *hashes.check(told)]

    async def _hash(self, name: str, revision: int) -> HashKv:
        """Return a member's hash at a revision, waiting briefly for it to reach that revision."""
        until_s = time.monotonic() + BEHIND_S
        async with self._store.member(self._places[name], ANSWER_S) as member:
            while True:
                try:
                    return await member.hash_kv(revision)
                except FutureRevision:
                    if time.monotonic() > until_s:
                        raise
                await asyncio.sleep(ASKED_S)
