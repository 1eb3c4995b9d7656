"""Adds, promotes and removes members concurrently with the workload and the faults."""

from __future__ import annotations

import asyncio
import contextlib

from actors.seams.randomness import Randomness
from raftstore.client import StoreClient
from raftstore.errors import (
    InvalidRequest,
    NotEnoughStarted,
    StoreError,
    Unavailable,
    UnhealthyCluster,
    UnknownOutcome,
)
from raftstore.simulation.cluster import PEER_PORT, SimulatedCluster
from raftstore.types import Member, Members

MAX_MACHINES = 12
REFUSALS = Unavailable, UnknownOutcome, UnhealthyCluster, NotEnoughStarted, InvalidRequest


class MemberChanges:
    """Requests membership changes. The store may reject a change that is currently unsafe."""

    def __init__(
        self, cluster: SimulatedCluster, client: StoreClient, randomness: Randomness
    ) -> None:
        self._cluster, self._client, self._randomness = cluster, client, randomness
        self._size = len(cluster.names)
        self.broken: list[str] = []

    async def run(self) -> None:
        """Request random membership changes until cancelled."""
        while True:
            await asyncio.sleep(self._randomness.uniform(0.5, 5.0))
            try:
                await self._change(await self._client.member_list())
            except REFUSALS:
                continue
            except StoreError as error:
                self.broken.append(f"a membership change failed unexpectedly: {error!r}")

    async def _change(self, members: Members) -> None:
        """Request one change, or sometimes two concurrent changes, which the store must
        serialize.
        """
        changes = [self._one(members)]
        if self._randomness.random() < 0.4:
            changes.append(self._one(members))
        ended = await asyncio.gather(*changes, return_exceptions=True)
        for error in ended:
            if isinstance(error, BaseException):
                raise error

    async def _one(self, members: Members) -> None:
        learners = [m for m in members.members if m.learner]
        voters = [m for m in members.members if not m.learner]
        if learners and self._randomness.random() < 0.6:
            await self._client.member_promote(learners[0].id)
        elif len(voters) <= self._size and self._randomness.random() < 0.6:
            await self._add()
        elif len(voters) >= self._size:
            await self._remove([*voters, *learners])

    async def _add(self) -> None:
        """Start a new host and add it as a member.

        The host keeps running even if the response is lost.
        """
        if len(self._cluster.machines) >= MAX_MACHINES:
            return
        name = self._cluster.add()
        address, learner = f"{name}:{PEER_PORT}", self._randomness.random() < 0.5
        await self._cluster.start(name)
        await self._client.member_add([address], learner)

    async def _remove(self, voters: list[Member]) -> None:
        """Remove a random voter. Its host may be shut down later, or may keep running."""
        gone = self._randomness.choice(voters)
        if gone.name:
            await self._client.member_remove(gone.id)
            if gone.name in self._cluster.names:
                self._cluster.names.remove(gone.name)


class TimedChanges(MemberChanges):
    """Shrinks the store to one voter and grows it again, during restarts and after elections.

    These windows last less than a second, so independent faults rarely coincide with a change.
    """

    _is_shrinking = True

    async def _change(self, members: Members) -> None:
        cluster, randomness = self._cluster, self._randomness
        voters = [m for m in members.members if m.name and not m.learner]
        if not 1 < len(voters) < self._size:
            self._is_shrinking = len(voters) > 1
        followers = [m for m in voters if m.name not in cluster.leaders]
        randomness.shuffle(followers)
        stopped = followers.pop() if followers and randomness.random() < 0.6 else None
        if stopped is not None:
            cluster.stop(stopped.name, power_loss=randomness.random() < 0.5)
            await asyncio.sleep(randomness.choice((0.0, 2.0)) if followers else 0.0)
        if followers and randomness.random() < 0.6:
            with contextlib.suppress(*REFUSALS):
                await self._client.move_leader(followers[0].id)
        with contextlib.suppress(*REFUSALS):
            await self._resize(members, voters)
        if stopped is not None:
            await cluster.revive(stopped.name)

    async def _resize(self, members: Members, voters: list[Member]) -> None:
        learners = [m for m in members.members if m.learner]
        if self._is_shrinking:
            await self._remove(voters)
        elif learners:
            await self._client.member_promote(learners[0].id)
        else:
            await self._add()
