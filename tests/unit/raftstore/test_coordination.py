from __future__ import annotations

import asyncio
from contextlib import aclosing
from typing import Any

import pytest

from raftstore.coordination import (
    LeaderResult,
    NotHeld,
    acquire,
    leader,
    observe,
    prefix_end,
    proclaim,
    release,
    resign,
)
from raftstore.testing import MemoryStore
from raftstore.types import Op


class _RemoteStore(MemoryStore):
    """Requests and responses are delayed, and a cancelled request still takes effect."""

    async def execute(self, op: Op, *, serializable: bool = False) -> Any:
        return await asyncio.shield(super().execute(op, serializable=serializable))


async def _settle() -> None:
    """Yield to the event loop until all ready tasks have run."""
    for _ in range(20):
        await asyncio.sleep(0)


def _value(found: LeaderResult) -> bytes:
    assert found.kv is not None
    return found.kv.value


async def _leases(store: MemoryStore, number: int) -> list[int]:
    return [(await store.lease_grant(60)).id for _ in range(number)]


async def _cancel_acquire(
    store: MemoryStore, lease: int, steps: int
) -> tuple[bytes | None, list[bytes]]:
    """Cancel `acquire` after `steps` iterations. Return its key, if any, and the lock's keys."""
    call = asyncio.create_task(acquire(store, b"lock", lease))
    for _ in range(steps):
        await asyncio.sleep(0)
    call.cancel()
    await asyncio.wait([call])
    await _settle()
    keys = [kv.key for kv in (await store.range(b"lock/", b"lock0")).kvs]
    return None if call.cancelled() else call.result().key, keys


def test_a_lock_is_exclusive_and_granted_in_request_order() -> None:
    """Invariant: A lock has one holder at a time, and is granted in request order.

    Implemented in `coordination.acquire`.
    """

    async def main() -> None:
        store = MemoryStore()
        holders: list[int] = []
        tasks = {}
        for lease in (leases := await _leases(store, 4)):
            tasks[lease] = asyncio.create_task(acquire(store, b"lock", lease))
            tasks[lease].add_done_callback(lambda _, lease=lease: holders.append(lease))
            await _settle()
        for number, lease in enumerate(leases):
            assert holders == leases[: number + 1]
            await release(store, (await tasks[lease]).key)
            await _settle()

    asyncio.run(main())


def test_the_holder_can_acquire_the_lock_again() -> None:
    async def main() -> None:
        store = MemoryStore()
        [lease] = await _leases(store, 1)
        assert await acquire(store, b"lock", lease) == await acquire(store, b"lock", lease)

    asyncio.run(main())


def test_lease_expiry_passes_the_lock_on() -> None:
    async def main() -> None:
        store = MemoryStore()
        first, second = await _leases(store, 2)
        await acquire(store, b"lock", first)
        waiting = asyncio.create_task(acquire(store, b"lock", second))
        await _settle()
        assert not waiting.done()
        await store.lease_revoke(first)
        assert (await waiting).lease == second

    asyncio.run(main())


def test_a_waiter_whose_lease_expires_gets_an_error() -> None:
    async def main() -> None:
        store = MemoryStore()
        first, second = await _leases(store, 2)
        held = await acquire(store, b"lock", first)
        waiting = asyncio.create_task(acquire(store, b"lock", second))
        await _settle()
        await store.lease_revoke(second)
        await release(store, held.key)
        with pytest.raises(NotHeld):
            await waiting

    asyncio.run(main())


@pytest.mark.parametrize("caller", ["holder", "waiter"])
def test_cancelling_at_any_step_leaves_only_the_key_of_the_holder(caller: str) -> None:
    async def main(steps: int) -> None:
        store = _RemoteStore()
        holder, waiter = await _leases(store, 2)
        held = await acquire(store, b"lock", holder)
        lease = holder if caller == "holder" else waiter
        _, keys = await _cancel_acquire(store, lease, steps)
        assert keys == [held.key], f"cancelled after {steps} steps"

    for steps in range(30):
        asyncio.run(main(steps))


def test_a_free_lock_is_held_only_if_the_call_returns() -> None:
    async def is_acquired(steps: int) -> bool:
        store = _RemoteStore()
        [lease] = await _leases(store, 1)
        returned, keys = await _cancel_acquire(store, lease, steps)
        assert keys == ([returned] if returned else []), f"after {steps} steps"
        return bool(keys)

    assert {asyncio.run(is_acquired(steps)) for steps in range(40)} == {False, True}


def test_a_leader_proclaims_until_it_resigns() -> None:
    async def main() -> None:
        store = MemoryStore()
        first, second = await _leases(store, 2)
        claim = await acquire(store, b"election", first, b"one")
        await proclaim(store, claim, b"two")
        _, found = await leader(store, b"election")
        assert found is not None
        assert found.value == b"two"
        waiting = asyncio.create_task(acquire(store, b"election", second, b"three"))
        await _settle()
        await resign(store, claim)
        await waiting
        with pytest.raises(NotHeld):
            await proclaim(store, claim, b"late")

    asyncio.run(main())


def test_an_observer_sees_every_proclamation_in_order() -> None:
    async def main() -> None:
        store = MemoryStore()
        first, second = await _leases(store, 2)
        async with aclosing(observe(store, b"election")) as proclamations:
            coming = asyncio.ensure_future(anext(proclamations))
            await _settle()
            claim = await acquire(store, b"election", first, b"one")
            seen = [_value(await coming)]
            await proclaim(store, claim, b"two")
            seen.append(_value(await anext(proclamations)))
            coming = asyncio.ensure_future(anext(proclamations))
            await resign(store, claim)
            await acquire(store, b"election", second, b"three")
            seen.append(_value(await coming))
        assert seen == [b"one", b"two", b"three"]

    asyncio.run(main())


def test_the_end_of_a_prefix_follows_all_its_keys() -> None:
    assert prefix_end(b"a/") == b"a0"
    assert prefix_end(b"a\xff") == b"b"
    assert prefix_end(b"\xff") == b"\0"
