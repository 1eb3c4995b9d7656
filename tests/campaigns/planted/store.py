"""Bugs in the store, and in its client."""

from __future__ import annotations

import asyncio
from dataclasses import replace as changed
from typing import Any

from campaigns.patching import Patch, replace, several
from campaigns.simulations.store_bugs.consensus import PLANTED as SIMULATED
from campaigns.simulations.store_bugs.durability import PLANTED as OF_DISKS
from raftstore import client, connection
from raftstore.member import Member
from raftstore.raft import core, node, transport, wal

LATE_S = 0.09
LEASE_S = 0.4
UNWRITTEN = 100


def _log_in_memory(original: Any) -> Any:
    """Buffer log changes in memory and write them only in batches of a hundred."""

    def sync(self: Any) -> None:
        if len(self._pending) >= UNWRITTEN:
            original(self)
        self.durable_index = self.entries[-1][1] if self.entries else 0

    return sync


def _full_disk_ignored(original: Any) -> Any:
    def put(self: Any, payload: bytes) -> None:
        try:
            original(self, payload)
        except OSError:
            return

    return put


def _well_with_a_failed_disk(original: Any) -> Any:
    async def health(self: Any) -> Any:
        return changed(await original(self), failed=False)

    return health


def _lease_by_the_wall(original: Any) -> Any:
    """Let a confirmed leader serve reads for a while without contacting its peers."""

    def read_barrier(self: Any, done: Any) -> None:
        wall = self._seams.clock.wall

        def confirmed(leads: bool) -> None:
            longest_s = max(wall() + LEASE_S, getattr(self, "surely_until_s", 0.0))
            self.surely_until_s = longest_s if leads else 0.0
            done(leads)

        if self.raft.is_leader and wall() < getattr(self, "surely_until_s", 0.0):
            done(True)
        else:
            original(self, confirmed)

    return read_barrier


def _tick_without_quorum_check(original: Any, applies: Any = lambda raft: True) -> Any:
    def tick(self: Any, *arguments: Any) -> None:
        self.conf.leaderFallbackTimeout = 1e9 if applies(self) else self.conf.raftMaxTimeout
        original(self, *arguments)

    return tick


def _leads_for_its_lease(original: Any) -> Any:
    def has_lease(raft: Any) -> bool:
        return bool(raft._clock.wall() < getattr(raft._driver, "surely_until_s", 0.0))

    return _tick_without_quorum_check(original, has_lease)


def _everybody(original: Any) -> Any:
    def limit_commit(self: Any, before: int, proposed: int) -> int:
        return max(before, min(proposed, self._wal.durable_index, *self.matches.values()))

    return limit_commit


def _dialled_once(original: Any) -> Any:
    async def serve(self: Any, peer: str, link: Any) -> None:
        await original(self, peer, link)
        await asyncio.Event().wait()

    return serve


def _log_not_applied(original: Any) -> Any:
    """On restart, apply only the snapshot and the end of the log."""

    def init(self: Any, name: str, configuration: Any, log: Any, *others: Any) -> None:
        original(self, name, configuration, log, *others)
        if self.applied_index > 1 or log.entries:
            last = log.last_index if log.entries else 0
            self.commit_index = self.applied_index = max(self.applied_index, last - 10)

    return init


def _one_member_for_ever(original: Any) -> Any:
    async def ask(self: Any, endpoint: str) -> Any:
        endpoint = vars(self).get("first") or endpoint
        found = await original(self, endpoint)
        if found is not None:
            self.first = endpoint
        return found

    return ask


def _late_answers_are_none(original: Any) -> Any:
    async def command(self: Any, operation: Any) -> Any:
        try:
            async with asyncio.timeout(LATE_S):
                return await original(self, operation)
        except TimeoutError:
            return await original(self, operation)

    return command


ALONE = "a leader answers reads until it hears of another"
TORN = "a torn write is taken for damage"
LATE = "a write whose answer is late is sent once more, as a new one"

PLANTED: dict[str, Patch] = {
    "writes are acknowledged before they are on disk": replace(wal.Wal, "sync", _log_in_memory),
    TORN: OF_DISKS[TORN],
    "what a full disk refuses counts as written": replace(wal.Wal, "_put", _full_disk_ignored),
    "a member whose disk failed is not started again": replace(
        Member, "health", _well_with_a_failed_disk
    ),
    ALONE: several(
        SIMULATED["no read index"],
        replace(core.Raft, "doTick", _tick_without_quorum_check),
    ),
    "a leader trusts its lease by the clock on the wall": several(
        replace(node.RaftNode, "read_barrier", _lease_by_the_wall),
        replace(core.Raft, "doTick", _leads_for_its_lease),
    ),
    "writes are acknowledged before a majority has them": SIMULATED["commit by a minority"],
    "writes wait for every member": replace(core.Raft, "limit_commit", _everybody),
    "a link between members that broke stays so": replace(
        transport.PeerTransport, "_serve", _dialled_once
    ),
    "a member that starts again does not apply its log": replace(
        core.Raft, "__init__", _log_not_applied
    ),
    "API servers stay with the member that led first": replace(
        connection.Connector, "_ask", _one_member_for_ever
    ),
    LATE: replace(client.StoreClient, "command", _late_answers_are_none),
}

EXPERIMENTS = {
    "store-killed": "writes are acknowledged before they are on disk",
    "store-writes-torn": TORN,
    "store-disk-full": "what a full disk refuses counts as written",
    "store-disk-failing": "a member whose disk failed is not started again",
    "store-leader-paused": ALONE,
    "store-clock-jumps": "a leader trusts its lease by the clock on the wall",
    "store-leader-mute": "writes are acknowledged before a majority has them",
    "store-member-away": "writes wait for every member",
    "store-leader-cut-off": ALONE,
    "store-follower-cut-off": "a link between members that broke stays so",
    "store-follower-without-leader": "a link between members that broke stays so",
    "store-follower-killed": "a member that starts again does not apply its log",
    "store-leader-killed": "API servers stay with the member that led first",
    "store-disk-slow": LATE,
    "store-links-lossy": LATE,
    "store-links-narrow": LATE,
    "store-links-slow": LATE,
}
