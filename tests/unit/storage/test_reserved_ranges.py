"""The lowest node ports and cluster IPs stay free for Services that request them."""

from __future__ import annotations

import asyncio

import pytest

from actors.seams.randomness import seeded_randomness
from cluster.machinery.builtin.service import IP_CLAIMS, PORT_CLAIMS
from cluster.storage.claims import Allocator
from raftstore.testing import MemoryStore


def test_random_node_ports_start_above_the_reserved_range() -> None:
    allocator = Allocator(MemoryStore(), "10.0.0.0/24", seeded_randomness(1))
    assert min(int(allocator.propose(PORT_CLAIMS)) for _ in range(30_000)) == 30086


@pytest.mark.parametrize(
    ("kind", "dynamic"),
    [
        (PORT_CLAIMS, [str(port) for port in range(30086, 32768)]),
        (IP_CLAIMS, [f"10.0.0.{last}" for last in range(16, 255)]),
    ],
)
def test_a_reserved_value_is_allocated_only_when_no_other_is_free(
    kind: str, dynamic: list[str]
) -> None:
    async def scenario() -> None:
        store = MemoryStore()
        allocator = Allocator(store, "10.0.0.0/24", seeded_randomness(1))
        for value in dynamic[1:]:
            await store.put(f"{kind}{value}".encode(), b"holder")
        assert await allocator.propose_free(kind, "IPv4") == dynamic[0]
        await store.put(f"{kind}{dynamic[0]}".encode(), b"holder")
        assert await allocator.propose_free(kind, "IPv4") not in dynamic

    asyncio.run(scenario())
