"""Conflicts between bindings of several schedulers to one node."""

from __future__ import annotations

import asyncio

import pytest

from cluster.machinery.status import ApiError
from cluster.storage.binding_conflicts import BindingConflicts, Writer
from cluster.storage.quotas import Charge
from raftstore.testing import MemoryStore

NODE = "node-0"


class Node:
    """A node to which schedulers bind pods."""

    def __init__(self) -> None:
        self.store = MemoryStore()
        self._conflicts = BindingConflicts(self.store)

    async def charge(self, identity: str, seen: int) -> Charge:
        """Begin a binding, which `bound` completes."""
        return await self._conflicts.charge(NODE, Writer(identity, seen), fresh=True)

    async def bound(self, charge: Charge) -> int:
        """Commit the binding. Returns its revision, or 0 after a conflict."""
        result = await self.store.txn(charge.compares, charge.ops, [])
        return result.revision if result.succeeded else 0


def test_bindings_of_one_scheduler_do_not_conflict() -> None:
    async def body() -> None:
        node = Node()
        first = await node.bound(await node.charge("a", 0))
        under_way = [await node.charge("a", first) for _ in range(50)]
        assert all([await node.bound(charge) for charge in under_way])

    asyncio.run(body())


def test_a_binding_that_loses_to_another_scheduler_is_not_stored() -> None:
    async def body() -> None:
        node = Node()
        first = await node.bound(await node.charge("a", 0))
        slow, fast = await node.charge("a", first), await node.charge("b", first)
        assert await node.bound(fast)
        assert not await node.bound(slow)
        with pytest.raises(ApiError, match="has not seen"):
            await node.charge("a", first)

    asyncio.run(body())


def test_a_binding_decided_before_a_foreign_one_is_rejected_however_late() -> None:
    """This holds even if its scheduler has since bound a pod that accounts for the other one."""

    async def body() -> None:
        node = Node()
        first = await node.bound(await node.charge("a", 0))
        slow = await node.charge("a", first)
        second = await node.bound(await node.charge("b", first))
        assert await node.bound(await node.charge("a", second))
        assert not await node.bound(slow)
        with pytest.raises(ApiError, match="has not seen"):
            await node.charge("a", first)

    asyncio.run(body())


def test_an_anonymous_binding_is_accepted_and_visible_to_others() -> None:
    async def body() -> None:
        node = Node()
        first = await node.bound(await node.charge("a", 0))
        known, unknown = await node.charge("a", first), await node.charge("", 0)
        assert await node.bound(unknown)
        assert not await node.bound(known)

    asyncio.run(body())
