"""Generates a random schedule of faults before a simulation starts, and executes it.

These faults aim at short windows that independent kills and partitions rarely hit:

- `torn_power`, `last_words`: power fails before a sync, or just after a chosen message is sent.
- `last_copies`: only the members that lost power just after acknowledging a write remain. With
  `damaged_copy`, the end of their log is also corrupted.
- `disputed`: leadership changes repeatedly while voters lose power.
- `stale_leader`: after a transfer, the old leader hears no peers, so clients reach two leaders.
- `lagging_quorum`: a new leader can commit nothing until a follower on a slow link catches up.
- `overtake`: data from an old connection arrives after data from its successor.

Clocks drift by up to 0.5 %, and wall clocks jump by days. At most a minority of disks is corrupted,
and none in a run that changes the membership.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import NamedTuple

from actors.seams.randomness import Randomness
from actors.tasks import Tasks
from raftstore.simulation.cluster import NORMAL_DELAY_S, SimulatedCluster

KINDS = (
    "kill", "power_loss", "power_loss_all", "torn_power", "last_words", "last_copies", "pause",
    "cut_off", "one_way", "ring", "bridge", "slow", "lossy", "reset", "overtake",
    "slow_peers", "transfer", "disputed", "stale_leader", "lagging_quorum",
    "drift", "jump", "sync_error", "disk_full", "bit_flip", "damaged_copy",
)  # fmt: skip
MESSAGES = (
    "append", "append_reply", "vote", "vote_reply", "pre_vote_reply", "read", "read_reply",
    "snapshot", "snapshot_reply", "timeout_now",
)  # fmt: skip
"""The message types between members. A member can lose power right after sending any of them."""
MAX_DRIFT = 0.005


class Fault(NamedTuple):
    at_s: float
    kind: str
    member: str
    duration_s: float


def plan(randomness: Randomness, names: Sequence[str], duration_s: float) -> list[Fault]:
    """Build a fault schedule from a random subset of the fault types (swarm testing)."""
    kinds = randomness.sample(KINDS, randomness.randint(3, len(KINDS)))
    faults, now_s = [], randomness.uniform(1.0, 4.0)
    while now_s < duration_s:
        lasts_s = randomness.uniform(0.2, 6.0)
        faults.append(Fault(now_s, randomness.choice(kinds), randomness.choice(names), lasts_s))
        now_s += randomness.expovariate(1 / 2.5)
    return faults


class Nemesis:
    """Executes a schedule of faults. `heal` removes those that are still active."""

    def __init__(self, cluster: SimulatedCluster, randomness: Randomness) -> None:
        self._cluster, self._randomness = cluster, randomness
        self._tasks = Tasks()

    async def execute(self, faults: Sequence[Fault]) -> None:
        for fault in faults:
            await asyncio.sleep(max(0.0, fault.at_s - self._cluster.loop.time()))
            self._cluster.trace.add(self._cluster.loop.time(), "fault", *fault)
            work = getattr(self, f"_{fault.kind}")
            self._tasks.run("fault", work(fault.member, fault.duration_s), fault.kind)

    async def heal(self) -> None:
        """Remove all faults, and start every member that can start."""
        await self._tasks.stop()
        cluster = self._cluster
        cluster.fabric.cut.clear()
        cluster.fabric.slow.clear()
        cluster.fabric.delay_s, cluster.fabric.loss = NORMAL_DELAY_S, 0.0
        for name, machine in cluster.machines.items():
            machine.resume()
            machine.clock.drift(1.0)
            machine.operations_left = None
            cluster.last_words.pop(name, None)
            machine.disk.full, machine.disk.failing_syncs = False, 0
            if name in cluster.names:
                await self._cluster.revive(name)
        cluster.fabric.heal()

    # ---- machines

    async def _kill(self, name: str, duration_s: float) -> None:
        self._cluster.stop(name, power_loss=False)
        await asyncio.sleep(duration_s)
        await self._cluster.revive(name)

    async def _power_loss(self, name: str, duration_s: float) -> None:
        await self._cut_power([name])
        await asyncio.sleep(duration_s)
        await self._cluster.revive(name)

    async def _power_loss_all(self, name: str, duration_s: float) -> None:
        await self._cut_power(self._cluster.names)
        await asyncio.sleep(duration_s / 2)
        for each in self._cluster.names:
            await self._cluster.revive(each)

    async def _cut_power(self, names: Sequence[str]) -> None:
        """Cut the power of some hosts, mostly between a write and its sync."""
        machines = self._cluster.machines
        if self._randomness.random() < 0.8:
            for name in names:
                machines[name].operations_left = self._randomness.choice((0, 1, 1, 1, 2, 3))
            await asyncio.sleep(0.3)
        for name in names:
            machines[name].operations_left = None
            self._cluster.stop(name, power_loss=True)

    async def _torn_power(self, name: str, duration_s: float) -> None:
        """Cut a host's power after a random number of disk operations."""
        self._cluster.machines[name].operations_left = self._randomness.randint(0, 40)
        await asyncio.sleep(duration_s)
        self._cluster.machines[name].operations_left = None
        await self._cluster.revive(name)

    async def _last_words(self, name: str, duration_s: float) -> None:
        """Cut a host's power right after it sends a message of a random type."""
        self._cluster.last_words[name] = self._randomness.choice(MESSAGES)
        await asyncio.sleep(duration_s)
        self._cluster.last_words.pop(name, None)
        await self._cluster.revive(name)

    async def _last_copies(self, name: str, duration_s: float) -> None:
        """Cut the followers' power just after they acknowledge log entries, and also stop the
        leader.

        This tests that acknowledged entries are durable, because only the followers' disks have
        them.
        """
        await self._leave_copies(name, damaged=False)

    async def _damaged_copy(self, name: str, duration_s: float) -> None:
        """Cut the power of the leader and some followers, and corrupt one follower's last disk
        write.

        Recovery must not mistake the corruption for a torn write.
        """
        await self._leave_copies(name, damaged=True)

    async def _leave_copies(self, name: str, damaged: bool) -> None:
        """Leave the newest committed entries only on followers that have just lost power.

        Half of the followers are partitioned so that they lag. Then the leader and the other
        followers lose power, and those followers restart before the leader does.
        """
        cluster = self._cluster
        leader = next(iter(cluster.leaders), name)
        followers = [n for n in cluster.names if n != leader]
        self._randomness.shuffle(followers)
        half = len(followers) // 2
        lagging, syncing = followers[:half], followers[half:]
        ways = [w for a in lagging for b in cluster.names if a != b for w in ((a, b), (b, a))]
        cut = self._tasks.run("cut", self._isolate(ways, 0.6))
        await asyncio.sleep(0.3)
        for each in syncing:
            cluster.machines[each].operations_left = self._randomness.choice((0, 1, 1, 2, 3))
        await asyncio.sleep(0.3)
        cluster.stop(leader, power_loss=True)
        await cut
        for each in syncing:
            cluster.machines[each].operations_left = None
            if damaged and self._may_damage(each):
                cluster.stop(each, power_loss=True)
                self._damage(each, ".wal", newest=True)
            await self._cluster.revive(each)
        await asyncio.sleep(4.0)
        await self._cluster.revive(leader)

    async def _disputed(self, name: str, duration_s: float) -> None:
        """Force competing elections while the voters lose power and restart.

        First the leader is partitioned from its peers. Once some members have voted, the candidates
        are partitioned and the previous leader is reconnected.
        """
        cluster = self._cluster
        old = next(iter(cluster.leaders), name)
        others = [n for n in cluster.names if n != old]
        for each in others:
            cluster.last_words[each] = "vote_reply"
        fabric = cluster.fabric
        first = {way for each in others for way in ((each, old), (old, each))}
        fabric.cut |= first
        voters = await self._first_to_fall(others, 5.0)
        candidates = [n for n in others if n not in voters]
        for each in others:
            cluster.last_words.pop(each, None)
        fabric.cut -= first
        ways = [w for a in candidates for b in cluster.names if a != b for w in ((a, b), (b, a))]
        cut = self._tasks.run("cut", self._isolate(ways, self._randomness.uniform(1.0, 4.0)))
        await asyncio.sleep(self._randomness.uniform(0.0, 0.3))
        for each in voters:
            await self._cluster.revive(each)
        await cut

    async def _first_to_fall(self, names: Sequence[str], timeout_s: float) -> list[str]:
        """Wait until some of these members are down, and return them."""
        end_s = self._cluster.loop.time() + timeout_s
        while self._cluster.loop.time() < end_s:
            down = [name for name in names if not self._cluster.is_up(name)]
            if down:
                await asyncio.sleep(0.005)
                return [name for name in names if not self._cluster.is_up(name)]
            await asyncio.sleep(0.01)
        return []

    async def _transfer(self, name: str, duration_s: float) -> None:
        """Request a leadership transfer, regardless of other faults."""
        self._cluster.transfer(name)

    async def _stale_leader(self, name: str, duration_s: float) -> None:
        """Transfer the leadership, and keep the old leader from hearing of the result.

        Two members then consider themselves the leader, and clients can reach both.
        """
        old = next(iter(self._cluster.leaders), name)
        others = [n for n in self._cluster.names if n != old]
        if others:
            self._cluster.transfer(self._randomness.choice(others))
            await self._isolate([(other, old) for other in others], duration_s)

    async def _lagging_quorum(self, name: str, duration_s: float) -> None:
        """Elect a leader that can commit nothing until a follower catches up over a slow link.

        That follower already confirms reads, while the leader's state is still out of date.
        """
        names = self._cluster.names
        self._tasks.run("fault", self._leave_copies(name, damaged=False), "lagging_quorum")
        await asyncio.sleep(0.6)
        await self._delay([(a, b) for a in names for b in names if a != b], (0.1, 0.15), 4.0)

    async def _pause(self, name: str, duration_s: float) -> None:
        machine = self._cluster.machines[name]
        machine.pause()
        await asyncio.sleep(duration_s)
        machine.resume()

    # ---- links

    async def _isolate(self, ways: list[tuple[str, str]], duration_s: float) -> None:
        fabric = self._cluster.fabric
        fabric.cut.update(ways)
        await asyncio.sleep(duration_s)
        fabric.cut.difference_update(ways)
        for source, target in ways:
            fabric.reset_some(source, target, 0.3)
        fabric.heal()

    async def _cut_off(self, name: str, duration_s: float) -> None:
        """Partition a member, usually the leader, from its peers while some clients can still reach
        it.
        """
        name = next(iter(self._cluster.leaders), name) if self._randomness.random() < 0.7 else name
        others = [n for n in self._cluster.names if n != name]
        others += [n for n in self._cluster.clients if self._randomness.random() < 0.5]
        await self._isolate([w for o in others for w in ((o, name), (name, o))], duration_s)

    async def _one_way(self, name: str, duration_s: float) -> None:
        others = [n for n in self._cluster.names if n != name]
        incoming = self._randomness.random() < 0.5
        await self._isolate([(o, name) if incoming else (name, o) for o in others], duration_s)

    async def _ring(self, name: str, duration_s: float) -> None:
        """Connect the members in a ring. With 5 members, each reaches a different majority."""
        names = self._cluster.names
        ways = [(a, b) for a in names for b in names if a != b]
        if len(names) > 3:
            steps = {way: (names.index(way[1]) - names.index(way[0])) % len(names) for way in ways}
            ways = [way for way in ways if 1 < steps[way] < len(names) - 1]
        else:
            ways = [way for way in ways if name not in way]
        await self._isolate(ways, duration_s)

    async def _bridge(self, name: str, duration_s: float) -> None:
        """Partition the members into two halves that can communicate only with the member
        `name`.
        """
        others = [n for n in self._cluster.names if n != name]
        left, right = others[: len(others) // 2], others[len(others) // 2 :]
        await self._isolate([w for a in left for b in right for w in ((a, b), (b, a))], duration_s)

    async def _slow(self, name: str, duration_s: float) -> None:
        await self._links((0.01, self._randomness.uniform(0.02, 0.5)), 0.0, duration_s)

    async def _slow_peers(self, name: str, duration_s: float) -> None:
        """Delay the links between members, but not those to clients."""
        names, longest_s = self._cluster.names, self._randomness.uniform(0.02, 0.5)
        ways = [(a, b) for a in names for b in names if a != b and self._randomness.random() < 0.8]
        await self._delay(ways, (0.005, longest_s), duration_s)

    async def _delay(
        self, ways: list[tuple[str, str]], delay_s: tuple[float, float], duration_s: float
    ) -> None:
        slow = self._cluster.fabric.slow
        slow.update(dict.fromkeys(ways, delay_s))
        await asyncio.sleep(duration_s)
        for way in ways:
            slow.pop(way, None)

    async def _lossy(self, name: str, duration_s: float) -> None:
        await self._links((0.0002, 0.01), self._randomness.uniform(0.01, 0.3), duration_s)

    async def _links(self, delay_s: tuple[float, float], loss: float, duration_s: float) -> None:
        fabric = self._cluster.fabric
        fabric.delay_s, fabric.loss = delay_s, loss
        await asyncio.sleep(duration_s)
        fabric.delay_s, fabric.loss = NORMAL_DELAY_S, 0.0

    async def _reset(self, name: str, duration_s: float) -> None:
        for other in [*self._cluster.names, *self._cluster.clients]:
            self._cluster.fabric.reset_some(name, other, 0.7)

    async def _overtake(self, name: str, duration_s: float) -> None:
        """Break a member's connections, but deliver their pending data late.

        The old data then arrives after data sent on the new connections.
        """
        for other in self._cluster.names:
            self._cluster.fabric.break_senders(name, other, duration_s / 3)

    # ---- clocks

    async def _drift(self, name: str, duration_s: float) -> None:
        rate = 1.0 + self._randomness.uniform(-MAX_DRIFT, MAX_DRIFT)
        self._cluster.machines[name].clock.drift(rate)

    async def _jump(self, name: str, duration_s: float) -> None:
        self._cluster.machines[name].clock.jump(self._randomness.uniform(-1e6, 1e6))

    # ---- disks

    async def _sync_error(self, name: str, duration_s: float) -> None:
        self._cluster.machines[name].disk.failing_syncs = 1
        await self._restart_after(name, duration_s)

    async def _disk_full(self, name: str, duration_s: float) -> None:
        self._cluster.machines[name].disk.full = True
        await self._restart_after(name, duration_s)

    async def _restart_after(self, name: str, duration_s: float) -> None:
        await asyncio.sleep(duration_s)
        disk = self._cluster.machines[name].disk
        disk.full, disk.failing_syncs = False, 0
        await self._cluster.revive(name)

    async def _bit_flip(self, name: str, duration_s: float) -> None:
        """Flip a bit in a member's log or snapshot."""
        if self._may_damage(name):
            self._cluster.stop(name, power_loss=True)
            self._damage(name, self._randomness.choice([".wal", ".snap"]), newest=False)
            await self._cluster.revive(name)

    def _may_damage(self, name: str) -> bool:
        """Return whether a member's disk may be damaged.

        A majority of the disks must stay intact, and the run must not change the membership.
        """
        if self._cluster.changing:
            return False
        damaged = {*self._cluster.damaged, name}
        return len(damaged) <= (len(self._cluster.names) - 1) // 2

    def _damage(self, name: str, suffix: str, newest: bool) -> None:
        if self._cluster.machines[name].disk.flip_bit(suffix, newest) is not None:
            self._cluster.damaged.add(name)
