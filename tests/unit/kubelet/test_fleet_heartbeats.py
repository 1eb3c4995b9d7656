"""The heartbeats of a large fleet against a slow API server, in virtual time."""

from __future__ import annotations

import asyncio
import dataclasses
from collections import Counter, defaultdict
from itertools import pairwise
from types import SimpleNamespace
from typing import Any

from actors.seams import system_seams
from actors.seams.randomness import seeded_randomness
from actors.simulation.clock import MachineClock
from actors.simulation.loop import VirtualLoop
from cluster.kubelet.simulated.heartbeats import SLOTS, Heartbeats, Periods
from cluster.kubelet.simulated.nodes import Model, new_nodes

LATENCY_S = 0.4


def test_250_renewals_per_second_keep_up_with_an_overloaded_api_server() -> None:
    loop, periods = VirtualLoop(), Periods(lease_s=4.0)
    made = new_nodes(500, "sim", Model(), ["fleet"], [])
    nodes = {node["metadata"]["name"]: node for node in made}
    renewed_s: dict[str, list[float]] = defaultdict(list)

    async def write(resource: str, lease: Any) -> Any:
        await asyncio.sleep(LATENCY_S)
        renewed_s[lease["metadata"]["name"]].append(loop.time())
        return {"metadata": {"resourceVersion": "1"}}

    def subscribe(handler: Any) -> None:
        for name, node in nodes.items():
            node["metadata"] |= {
                "uid": name, "resourceVersion": "1", "creationTimestamp": "2000-01-01T00:00:00Z",
            }  # fmt: skip
            handler("add", None, node)

    async def patch(*_: Any, **__: Any) -> None:
        await asyncio.sleep(LATENCY_S)

    async def main() -> None:
        clock: Any = SimpleNamespace(
            now=loop.time, wall=MachineClock(loop).wall, sleep=asyncio.sleep,
            call_later=loop.call_later,
        )  # fmt: skip
        seams = dataclasses.replace(system_seams(), clock=clock, randomness=seeded_randomness(1))
        client: Any = SimpleNamespace(create=write, update=write, patch=patch)
        informer: Any = SimpleNamespace(get=nodes.get, subscribe=subscribe)
        beats = Heartbeats(client, seams, informer, ("127.0.0.1", 1), periods)
        beats.start()
        await asyncio.sleep(12)
        await beats.stop()

    try:
        loop.run_until_complete(main())
    finally:
        loop.close()
    assert all(len(renewed_s[name]) >= 3 for name in nodes)
    gaps_s = [b - a for times_s in renewed_s.values() for a, b in pairwise(times_s)]
    assert max(gaps_s) < periods.lease_s


def test_renewals_that_finish_together_are_spread_over_the_next_interval_in_groups() -> None:
    periods, now_s = Periods(), 1000.05
    due_s = Counter(periods.next_renewal_s(now_s, number, 5000) for number in range(5000))
    assert all(0 < each - now_s <= periods.renew_s(5000) for each in due_s)
    assert [*due_s.values()] == [5000 // SLOTS] * SLOTS
