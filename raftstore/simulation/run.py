"""Runs one store simulation: injects faults under load, removes them, and checks the history.

Half of the runs change the membership. In 30 % of all runs, the store shrinks to one voter and
grows again, while a voter restarts or just after an election. Every fourth seed compares state
hashes twice per second, and a false alarm is a violation. Logs and snapshots are small, so that
every run has rotations, compactions and snapshot transfers.
"""

from __future__ import annotations

import asyncio
import gc
import logging
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any

from actors.seams.randomness import Randomness, seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.tasks import Tasks, end
from raftstore.client import StoreClient
from raftstore.simulation.availability import AvailabilityCheck
from raftstore.simulation.changes import MemberChanges, TimedChanges
from raftstore.simulation.cluster import SimulatedCluster
from raftstore.simulation.leasing import Leasing
from raftstore.simulation.nemesis import MAX_DRIFT, Fault, Nemesis, plan
from raftstore.simulation.operations import KEYS
from raftstore.simulation.workload import LEASES, Workload
from raftstore.types import Event
from raftstore.verify import hashes, leases, linearizability, revisions, watches

CLIENTS, HOLDERS = 4, 3
CHANGING_MEMBERS = 0.5
"""The share of seeds that change the membership."""
TIMED_CHANGES = 0.3
"""The share of seeds, included in the above, that use `TimedChanges`."""
FAULTY_S, HEALED_S = 45.0, 15.0
SETTLED_S = 5.0
"""How long after healing elections may still occur."""
STALE_S = 4.0
"""Two progress notification intervals, plus the time for a reconnection."""
CALL_TIMEOUT_S = 3.0
HASH_CHECK_S = 0.5
"""The interval of state hash checks in every fourth seed. The default is longer than a run."""


@dataclass
class Report:
    seed: int
    faults: list[Fault]
    violations: list[str]
    trace_hash: str
    calls: int
    answered: int
    revisions: int
    leases: int
    members: int = 3
    voter_counts: Sequence[int] = ()
    """The successive numbers of voters."""

    @property
    def replay(self) -> str:
        """Return the command that replays this run."""
        return f"scripts/simulate store --seeds {self.seed} --members {self.members}"


def run_seed(seed: int, members: int = 3) -> Report:
    """Simulate 60 seconds of virtual time. The same seed always produces the same trace."""
    loop = VirtualLoop()
    unexpected: list[str] = []
    loop.set_exception_handler(lambda _, context: _note(unexpected, context))
    logging.disable(logging.CRITICAL)
    # The timing of collections depends on addresses, and finalizers would change the trace.
    gc.disable()
    try:
        report = loop.run_until_complete(_run(loop, seed, members))
        report.violations.extend(unexpected)
        return report
    finally:
        logging.disable(logging.NOTSET)
        loop.set_exception_handler(lambda _, context: None)
        loop.close()
        gc.enable()
        gc.collect()


def _note(unexpected: list[str], context: dict[str, Any]) -> None:
    error = context.get("exception")
    if error is not None:
        unexpected.append(f"{context['message']}: {error!r}")


class _Simulation:
    """The cluster, clients and workloads of one simulation run."""

    def __init__(self, loop: VirtualLoop, seed: int, members: int) -> None:
        self.loop, self.seed = loop, seed
        settings = {"hash_check_s": HASH_CHECK_S} if seed % 4 == 3 else {}
        self.cluster = SimulatedCluster(loop, seed, members, settings=settings)
        self.availability = AvailabilityCheck(self.cluster)
        self.workload = Workload(loop.time)
        self.leasing = Leasing(loop.time, self.workload.calls)
        self.healed_s = self.end_s = 0.0
        self.tasks = Tasks()
        self.clients: list[StoreClient] = []
        self.changing: MemberChanges | None = None
        self.changes: asyncio.Task[None] | None = None

    def randomness(self, what: str) -> Randomness:
        return seeded_randomness(f"{self.seed}/{what}")

    async def begin(self) -> None:
        for name in self.cluster.names:
            await self.cluster.start(name)
        for number in range(CLIENTS):
            self.clients.append(await self.cluster.client(number, CALL_TIMEOUT_S))
        work, (first, second, third, fourth) = self.workload, self.clients
        for number, client in enumerate(self.clients):
            self._do(work.run(number, client, self.randomness(f"client/{number}")))
        for number in range(HOLDERS):
            client = self.clients[number]
            self._do(self.leasing.run(number, client, self.randomness(f"leases/{number}")))
        self._do(work.watch(0, first, self.randomness("watch/0")))
        self._do(work.watch(1, second, self.randomness("watch/1")))
        self._do(work.compact(third, self.randomness("compact")))
        self._do(work.compare(fourth, self.cluster.endpoints, self.randomness("compare")))
        randomness = self.randomness("members")
        self.tasks.run("availability", self.availability.run())
        if (draw := randomness.random()) < CHANGING_MEMBERS:
            self.cluster.changing = True
            changes = TimedChanges if draw < TIMED_CHANGES else MemberChanges
            self.changing = changes(self.cluster, first, randomness)
            self.changes = self.tasks.run("changes", self.changing.run())

    def _do(self, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.run("client", work)

    async def settle(self) -> None:
        """Stop changing the membership."""
        if self.changes is not None and self.changing is not None:
            await end(self.changes)
            self.cluster.violations += self.changing.broken

    def update_endpoints(self) -> None:
        """Give new endpoints to each client whose known members have all been removed.

        An operator would do the same. The endpoints come from the other clients, so the run still
        fails if no client learns of new members.
        """
        members = set(self.cluster.counting_endpoints)
        connectors = [c._connector for c in self.clients if c._connector is not None]
        known = [endpoint for connector in connectors for endpoint in connector.endpoints]
        for connector in connectors:
            if members and members.isdisjoint(connector.endpoints):
                connector.learn(sorted(members.intersection(known)))

    async def end(self) -> None:
        """Stop the clients, and check that the members converge to the same state."""
        self.end_s = self.loop.time()
        await self.tasks.stop()
        found = self.cluster.violations
        if not await self.cluster.wait_until_equal(10.0):
            found.append("the running members did not converge to the same state")
        endpoints = self.cluster.counting_endpoints
        told = await self.workload.hash_all(self.clients[0], endpoints, 0)
        if len(told) < len(endpoints):
            found.append(f"only {len(told)} of {endpoints} respond")
        for client in self.clients:
            await client.stop()
        for name in self.cluster.names:
            self.cluster.examine(name)


async def _run(loop: VirtualLoop, seed: int, members: int) -> Report:
    simulation = _Simulation(loop, seed, members)
    cluster = simulation.cluster
    faults = plan(simulation.randomness("plan"), cluster.names, FAULTY_S)
    await simulation.begin()
    nemesis = Nemesis(cluster, simulation.randomness("nemesis"))
    await nemesis.execute(faults)
    await asyncio.sleep(max(0.0, FAULTY_S - loop.time()))
    await simulation.settle()
    await nemesis.heal()
    simulation.healed_s = loop.time()
    loop.call_later(SETTLED_S, simulation.update_endpoints)
    await asyncio.sleep(HEALED_S)
    await simulation.end()
    digest = cluster.trace.digest()
    await shut_down(cluster)
    calls = simulation.workload.calls
    answered = sum(call.outcome == "ok" for call in calls)
    return Report(
        seed, faults, _violations(simulation), digest, len(calls), answered,
        len(cluster.applied.events), len(simulation.leasing.held), members,
        simulation.availability.voter_counts,
    )  # fmt: skip


async def shut_down(cluster: SimulatedCluster) -> None:
    """Kill all simulated processes and cancel all tasks, so that no code runs in garbage
    collection.
    """
    for process in cluster.fabric.processes:
        process.kill()
    tasks = asyncio.all_tasks() - {asyncio.current_task()}
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _violations(simulation: _Simulation) -> list[str]:
    cluster, workload, leasing = simulation.cluster, simulation.workload, simulation.leasing
    applied = cluster.applied
    found = [*workload.broken, *leasing.broken, *cluster.violations]
    found += _progress(workload, simulation.healed_s)
    found += revisions.check(workload.calls, applied, _ends_a_lease)
    found += linearizability.check(workload.calls, KEYS)
    settled_s = max(simulation.healed_s + SETTLED_S, *cluster.leading_s, 0.0)
    found += leases.check(leasing.held, applied, settled_s, simulation.end_s, MAX_DRIFT)
    found += hashes.check(workload.hashes)
    compacted = max(workload.compacted, default=0)
    for watched in workload.watches:
        found += watches.check(watched, applied, compacted)
    for watched in workload.open_watches.values():
        found += _stalled(watched, simulation)
    return found


def _ends_a_lease(revision: int, events: Sequence[Event]) -> bool:
    return all(e.type == "delete" and e.kv.key.startswith(LEASES) for e in events)


def _progress(workload: Workload, healed_s: float) -> list[str]:
    """Check that every client gets responses within a few seconds after the faults are removed."""
    settled_s = healed_s + CALL_TIMEOUT_S + SETTLED_S
    for number in range(CLIENTS):
        late = [c for c in workload.calls if c.client == number and c.invoked_s >= settled_s]
        if not late or any(c.outcome in ("failed", "unknown") for c in late):
            return [f"no progress for client {number} after healing at {healed_s:.3f} s"]
    return []


def _stalled(watched: watches.WatchRecord, simulation: _Simulation) -> list[str]:
    """Check that a watch receives events or progress notifications after the faults are removed."""
    applied = simulation.cluster.applied
    old_s = simulation.end_s - STALE_S
    if watched.opened_s > old_s - STALE_S or old_s < simulation.healed_s + SETTLED_S:
        return []
    known = max((r for r, at_s in applied.at_s.items() if at_s < old_s), default=1)
    return watches.check_current(watched, known)
