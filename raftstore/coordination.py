"""Locks and elections on any `Store`, with the key layout of etcd's concurrency package.

A contender puts the key `name/lease` under its lease. The oldest key holds the lock or the
leadership. Every other contender waits for the deletion of the key just before its own, so a
release wakes only one contender. When a lease expires, its claims are released.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from typing import NamedTuple

from actors.tasks import Tasks
from raftstore.errors import Compacted, StoreError
from raftstore.types import Compare, Delete, KeyValue, Put, Range, RangeResult, Store


class NotHeld(StoreError):
    """The lock or leadership was lost: its key was deleted or belongs to another contender."""


class NoLeader(StoreError):
    """The election has no leader."""


class LeaderResult(NamedTuple):
    """The leader of an election.

    `kv` is the leader's key and value, or None if there is no leader.
    """

    revision: int
    kv: KeyValue | None


class Claim(NamedTuple):
    """A contender's key in a lock or an election.

    The claim is valid as long as the key's create revision equals `revision`.
    """

    key: bytes
    revision: int
    lease: int

    @property
    def stands(self) -> Compare:
        return Compare(self.key, "create", "=", self.revision)


async def acquire(store: Store, name: bytes, lease: int, value: bytes = b"") -> Claim:
    """Acquire a lock or win an election, by waiting until this lease's key is the oldest.

    Cancelling the call withdraws the claim, unless an earlier call's claim holds the lock.
    Raises LeaseNotFound or NotHeld.
    """
    # A cancelled write can still commit, so the withdrawal must wait for the write's result.
    write = Tasks().run("lock claim", _claim(store, name, lease, value), expected=Exception)
    try:
        claim, _ = await asyncio.shield(write)
        await _wait_until_oldest(store, name, claim)
        held = await store.txn([claim.stands], [Range(claim.key)])
        if not held.succeeded:
            raise NotHeld("the lease expired while waiting")
    except BaseException:
        claim, created = await write
        if created or (await _read_predecessor(store, name, claim)).kvs:
            await resign(store, claim)
        raise
    return claim


async def _claim(store: Store, name: bytes, lease: int, value: bytes) -> tuple[Claim, bool]:
    """Return the claim of a lease, and whether this call created its key."""
    key = b"%s/%x" % (name, lease)
    new = Compare(key, "create", "=", 0)
    result = await store.txn([new], [Put(key, value, lease)], [Range(key)])
    if result.succeeded:
        return Claim(key, result.revision, lease), True
    [there] = result.responses
    assert isinstance(there, RangeResult)
    found = there.kvs[0]
    claim = Claim(key, found.create_revision, lease)
    if found.value != value:
        await proclaim(store, claim, value)
    return claim, False


async def _wait_until_oldest(store: Store, name: bytes, claim: Claim) -> None:
    while (result := await _read_predecessor(store, name, claim)).kvs:
        # Watch from the read's revision, because the key may be older than the last compaction.
        with suppress(Compacted):
            await _wait_deleted(store, result.kvs[0].key, result.revision)


async def _read_predecessor(store: Store, name: bytes, claim: Claim) -> RangeResult:
    prefix = name + b"/"
    result: RangeResult = await store.execute(
        Range(
            prefix,
            prefix_end(prefix),
            limit=1,
            sort_target="create",
            sort_order="descend",
            max_create_revision=claim.revision - 1,
        )
    )
    return result


async def _wait_deleted(store: Store, key: bytes, revision: int) -> None:
    async with aclosing(store.watch(key, start_revision=revision + 1)) as batches:
        async for batch in batches:
            if any(event.type == "delete" for event in batch.events):
                return


async def release(store: Store, key: bytes) -> int:
    """Release a lock, whether or not it was held, and return the store's revision."""
    result = await store.delete(key)
    revision: int = result.revision
    return revision


async def proclaim(store: Store, claim: Claim, value: bytes) -> int:
    """Change the leader's value. Raises NotHeld."""
    result = await store.txn([claim.stands], [Put(claim.key, value, claim.lease)])
    if not result.succeeded:
        raise NotHeld("the caller is not the leader of the election")
    revision: int = result.revision
    return revision


async def resign(store: Store, claim: Claim) -> int:
    """Give up leadership if it is still held, and return the store's revision."""
    result = await store.txn([claim.stands], [Delete(claim.key)])
    revision: int = result.revision
    return revision


async def leader(store: Store, name: bytes) -> LeaderResult:
    """Return the current leader of an election."""
    prefix = name + b"/"
    result = await store.execute(
        Range(
            prefix,
            prefix_end(prefix),
            limit=1,
            sort_target="create",
            sort_order="ascend",
        )
    )
    return LeaderResult(result.revision, result.kvs[0] if result.kvs else None)


async def observe(store: Store, name: bytes) -> AsyncGenerator[LeaderResult, None]:
    """Yield the current leader, and then every change of the leader or its value."""
    prefix = name + b"/"
    while True:
        found = await leader(store, name)
        if found.kv is None:
            await _wait_put(store, prefix, found.revision)
            continue
        yield found
        async for update in _until_deleted(store, found.kv.key, found.revision):
            yield update


async def _wait_put(store: Store, prefix: bytes, revision: int) -> None:
    watch = store.watch(prefix, prefix_end(prefix), start_revision=revision + 1, filters=["delete"])
    async with aclosing(watch) as batches:
        async for batch in batches:
            if batch.events:
                return


async def _until_deleted(
    store: Store, key: bytes, revision: int
) -> AsyncGenerator[LeaderResult, None]:
    async with aclosing(store.watch(key, start_revision=revision + 1)) as batches:
        async for batch in batches:
            for event in batch.events:
                if event.type == "delete":
                    return
                yield LeaderResult(batch.revision, event.kv)


def prefix_end(prefix: bytes) -> bytes:
    """Return the `range_end` that selects all keys with this prefix."""
    for position in reversed(range(len(prefix))):
        if prefix[position] < 0xFF:
            return prefix[:position] + bytes([prefix[position] + 1])
    return b"\0"
