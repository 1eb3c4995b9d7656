"""Checks, while a simulation runs, that the store has a leader whenever it can have one."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from raftstore.raft.consensus import is_quorum
from raftstore.raft.core import Raft
from raftstore.simulation.cluster import SimulatedCluster

POLL_S = 0.1
LEADERLESS_S = 8.0
"""Enough time to reconnect and to hold several elections."""
DEAD_S = 3.5
"""Enough time for a dead member's delayed messages to arrive, plus an election timeout."""


class AvailabilityCheck:
    """Records a violation if a running majority has no leader, or if a leader gives it up.

    Only time without network faults and pauses counts.
    """

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._disturbed_s = self._excused_s = 0.0
        self._last_up_s: dict[str, float] = {}
        self._checked_changes: set[tuple[int, int]] = set()
        self.voter_counts = [len(cluster.names)]

    async def run(self) -> None:
        previous: Mapping[str, Raft] = {}
        while True:
            await asyncio.sleep(POLL_S)
            now_s, running = self._cluster.loop.time(), self._cluster.running_rafts()
            self._last_up_s.update(dict.fromkeys(running, now_s))
            if self._cluster.is_disturbed:
                self._disturbed_s = self._excused_s = now_s
            leaders = [raft for raft in running.values() if raft.is_leader]
            if leaders or running != previous or not _has_majority(running):
                self._excused_s = now_s
            elif now_s - self._excused_s > LEADERLESS_S:
                self._report(f"a majority has been up for {LEADERLESS_S:.0f} s without a leader")
                return
            for leader in leaders:
                self._check_change(leader, now_s)
            previous = running

    def _check_change(self, leader: Raft, now_s: float) -> None:
        """Check that a change that the leader has just appended does not rely on dead voters."""
        index = leader._journal.configurations.index
        if index <= leader.noop_index or (leader.term, index) in self._checked_changes:
            return
        self._checked_changes.add((leader.term, index))
        if len(leader.voters) != self.voter_counts[-1]:
            self.voter_counts.append(len(leader.voters))
        alive = [key for key, up_s in self._last_up_s.items() if now_s - up_s < DEAD_S]
        if now_s - self._disturbed_s > DEAD_S and not is_quorum(alive, leader.voters):
            self._report(f"the membership change in entry {index} leaves no running majority")

    def _report(self, violation: str) -> None:
        self._cluster.violations.append(f"at {self._cluster.loop.time():.1f} s, {violation}")


def _has_majority(running: Mapping[str, Raft]) -> bool:
    """Return whether a majority is up, according to the running member with the newest log."""
    newest = max(running.values(), key=lambda raft: raft._position(), default=None)
    if newest is None:
        return False
    committed = newest._journal.configurations.last_committed(newest.commit_index)
    return is_quorum(running, newest.voters) and is_quorum(running, committed.voters)
