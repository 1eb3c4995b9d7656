"""Transactions that span the main and the auxiliary store, under random interleavings."""

from __future__ import annotations

import asyncio
import contextlib
import random
from typing import Any

import pytest

from cluster.machinery.builtin.lease import FENCES
from cluster.machinery.fencing import Fence
from cluster.machinery.status import ApiError
from cluster.storage import aux_store
from cluster.storage.aux_store import FenceCopies, SplitStore
from cluster.storage.fencing import FencedStore
from raftstore.testing import MemoryStore
from raftstore.types import Compare, Delete, Put, Range

FENCE = Fence("default", "leader", 0, "old")
TERM = f"{FENCES}{FENCE}".encode()
EVENT = b"/registry/events/default/a"


class Slow(MemoryStore):
    """Lets other tasks run for a random number of turns before each operation."""

    def __init__(self, randomness: random.Random) -> None:
        super().__init__()
        self._randomness = randomness

    async def execute(self, op: Any, *, serializable: bool = False) -> Any:
        for _ in range(self._randomness.choice([0, 1, 2, 12])):
            await asyncio.sleep(0)
        return await super().execute(op, serializable=serializable)


async def race(seed: int) -> tuple[int, int]:
    """End a term while its leader writes. Return the writes until that moment, and in total."""
    randomness = random.Random(seed)
    aux, main = Slow(randomness), Slow(randomness)
    copies = FenceCopies(aux, main)
    split = SplitStore(aux, main, aux_store.prefixes(["leases"]), copies)
    await aux.put(TERM, b"lease")

    async def written() -> int:
        return int((await MemoryStore.execute(main, Range(b"w", b"x"))).count)

    async def lead() -> None:
        with contextlib.suppress(ApiError):
            for number in range(5):
                await copies.fenced(main, FENCE).txn([], [Put(b"w%d" % number, b"")])

    async def take_over() -> int:
        while not (await split.txn([], [Delete(TERM)])).succeeded:
            pass
        return await written()

    _, until_the_end = await asyncio.gather(lead(), take_over())
    return until_the_end, await written()


def test_no_write_is_stored_after_its_term_in_any_order_of_events() -> None:
    """Invariant: Late writes to the main store are also rejected if Leases are in the auxiliary
    store.

    Implemented in `storage.aux_store.FenceCopies`.
    """
    outcomes = {seed: asyncio.run(race(seed)) for seed in range(300)}
    assert not [seed for seed, (before, total) in outcomes.items() if before != total]
    assert {0, 1, 5} <= {total for _, total in outcomes.values()}


def test_events_are_fenced_by_a_lease_of_the_main_store() -> None:
    asyncio.run(write_events_during_and_after_a_term())


async def write_events_during_and_after_a_term() -> None:
    aux, main = MemoryStore(), MemoryStore()
    split: Any = SplitStore(aux, main, aux_store.prefixes(["events"]), FenceCopies(aux, main))
    fenced, is_new = FencedStore(split, FENCE), Compare(EVENT, "create", "=", 0)
    await main.put(TERM, b"lease")
    assert (await fenced.txn([is_new], [Put(EVENT, b"one")], [Range(EVENT)])).succeeded
    again: Any = await fenced.txn([is_new], [Put(EVENT, b"two")], [Range(EVENT)])
    assert (again.succeeded, [r.kvs[0].value for r in again.responses]) == (False, [b"one"])
    await main.delete(TERM)
    with pytest.raises(ApiError, match="does not hold the lease"):
        await fenced.txn([], [Delete(EVENT)])
    assert (await aux.range(EVENT)).kvs


def test_other_resources_are_rejected() -> None:
    with pytest.raises(ValueError, match="events and leases, not 'pods'"):
        aux_store.prefixes(["pods"])
