"""Members and clients refuse a store that has lost data."""

from __future__ import annotations

import asyncio
import copy

import pytest

from campaigns.simulations.lost_disks import LOSSES, SETTLED_S, ManagedStore, run_seed, simulate
from raftstore.client import StoreClient
from raftstore.errors import Unavailable


@pytest.mark.parametrize("seed", range(8))
def test_a_lost_minority_is_replaced_and_a_lost_majority_leaves_the_survivors_whole(
    seed: int,
) -> None:
    run_seed(seed)


@pytest.mark.parametrize(
    ("loss", "cause"),
    [*zip(LOSSES, ("is missing", "had reached", "had reached", "belongs to store"), strict=True)],
)
def test_a_member_refuses_a_directory_without_its_data(loss: str, cause: str) -> None:
    async def scenario(store: ManagedStore, client: StoreClient) -> None:
        await client.put(b"early", b"")
        older = store.files("A")
        await client.put(b"late", b"")
        await asyncio.sleep(SETTLED_S)
        store.stop("A", power_loss=False)
        store.lose("A", loss, older)
        before = store.files("A")
        await store.start("A")
        assert cause in store.refusing["A"]
        assert store.files("A") == before

    simulate(0, 1, scenario)


def test_an_identity_that_was_assigned_before_a_recovery_is_ignored() -> None:
    async def scenario(store: ManagedStore, client: StoreClient) -> None:
        await client.put(b"key", b"")
        store.overrides["A"] = {"identity": {"cluster": "1", "member": "2"}}
        await store.restart("A")
        assert (await client.range(b"key")).kvs

    simulate(0, 1, scenario)


def test_a_client_refuses_another_store_until_its_own_returns() -> None:
    async def scenario(store: ManagedStore, client: StoreClient) -> None:
        await client.put(b"key", b"")
        own = store.machines["A"].disk, store.store_id
        store.store_id = store.found("A", "other")
        await store.restart("A")
        await asyncio.sleep(SETTLED_S)
        with pytest.raises(Unavailable, match=f"belongs to store {store.store_id}"):
            await client.range(b"key")
        store.machines["A"].disk, store.store_id = own
        await store.restart("A")
        assert (await client.range(b"key")).kvs
        assert not client.refusal

    simulate(0, 1, scenario)


def test_a_client_refuses_a_rolled_back_store_even_after_its_revision_has_risen_again() -> None:
    async def scenario(store: ManagedStore, client: StoreClient) -> None:
        older = copy.deepcopy(store.machines["A"].disk)
        await client.put(b"lost", b"")
        store.machines["A"].disk = older
        await store.restart("A")
        await asyncio.sleep(SETTLED_S)
        await (await store.client(0, SETTLED_S)).put(b"other", b"")
        with pytest.raises(Unavailable, match="fell from 2 to 1"):
            await client.range(b"lost")

    simulate(0, 1, scenario)
