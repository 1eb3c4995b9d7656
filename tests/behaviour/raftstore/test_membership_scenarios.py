"""Membership changes that coincide with restarts and elections."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from raftstore.errors import UnhealthyCluster, UnknownOutcome


@pytest.mark.parametrize("leader_restarts", [False, True])
def test_a_leader_that_removes_itself_while_the_other_voter_restarts_is_succeeded(
    simulate: Any, leader_restarts: bool
) -> None:
    """Invariant: A removed voter campaigns until its removal is committed (thesis 4.2.2).

    Implemented in `prevote.PreVote._is_eligible`.
    """

    async def scenario(store: Any) -> None:
        # The leader joins later, so it is not a voter in the snapshot from which it restarts.
        leader = store.add()
        await store.start(leader)
        await store.admin.member_add([f"{leader}:1"], False)
        await asyncio.sleep(3)
        leader_id = await store.id_of(leader)
        await store.admin.move_leader(leader_id)
        await asyncio.sleep(2)
        store.stop("A", power_loss=True)
        with pytest.raises(UnknownOutcome):
            await store.admin.member_remove(leader_id)
        if leader_restarts:
            await store.restart(leader)
        await store.start("A")
        await asyncio.sleep(10)
        assert store.leaders == ["A"]
        await store.admin.put(b"key", b"second")

    simulate(scenario, members=1)


def test_a_new_leader_does_not_count_a_dead_member_as_alive(simulate: Any) -> None:
    async def scenario(store: Any) -> None:
        leader, successor, dead = store.roles()
        leader_id = await store.id_of(leader)
        store.stop(dead, power_loss=True)
        await asyncio.sleep(5)
        await store.admin.move_leader(await store.id_of(successor))
        with pytest.raises(UnhealthyCluster):
            await store.admin.member_remove(leader_id)
        await store.admin.put(b"key", b"second")

    simulate(scenario)


def test_a_new_leader_waits_for_a_slow_member_before_it_rejects_a_change(simulate: Any) -> None:
    async def scenario(store: Any) -> None:
        leader, successor, slow = store.roles()
        leader_id = await store.id_of(leader)
        store.fabric.slow[slow, successor] = (0.4, 0.4)
        await store.admin.move_leader(await store.id_of(successor))
        await store.admin.member_remove(leader_id)
        assert len((await store.admin.member_list()).members) == 2

    simulate(scenario)
