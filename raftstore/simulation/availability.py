"""Checks, while a simulation runs, that the store has a leader whenever it can have one.

A check at the end would miss a lost quorum, because healing restarts every member. A running
majority must elect a leader within 8 s without faults, and a membership change must keep a majority
of voters that have reached the leader's term.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from raftstore.raft.consensus import is_quorum
from raftstore.raft.core import Raft
from raftstore.simulation.cluster import SimulatedCluster

POLL_S = 0.1
LEADERLESS_S = 8.0
"""Enough time to reconnect and to hold several elections."""


class AvailabilityCheck:
    """Records a violation if a running majority has no leader, or if a leader gives it up.

    Time without a leader counts only while there are no network faults, pauses or restarts.
    """

    def __init__(self, cluster: SimulatedCluster) -> None:
        self._cluster = cluster
        self._excused_s = 0.0
        self._checked_changes: set[tuple[int, int]] = set()
        self.voter_counts = [len(cluster.names)]

    async def run(self) -> None:
        previous: Mapping[str, Raft] = {}
        while True:
            await asyncio.sleep(POLL_S)
            now_s, running = self._cluster.loop.time(), self._cluster.running_rafts()
            leaders = [raft for raft in running.values() if raft.is_leader]
            is_unstable = self._cluster.is_disturbed or running != previous
            if leaders or is_unstable or not _has_majority(running):
                self._excused_s = now_s
            elif now_s - self._excused_s > LEADERLESS_S:
                self._report(f"a majority has been up for {LEADERLESS_S:.0f} s without a leader")
                return
            for leader in leaders:
                self._check_change(leader)
            previous = running

    def _check_change(self, leader: Raft) -> None:
        """Check that a change that the leader has just appended does not rely on dead voters."""
        index = leader._journal.configurations.index
        if index <= leader.noop_index or (leader.term, index) in self._checked_changes:
            return
        self._checked_changes.add((leader.term, index))
        if len(leader.voters) != self.voter_counts[-1]:
            self.voter_counts.append(len(leader.voters))
        # A member in an older term has been down or unreachable since before the election.
        reached = [raft.key for raft in self._cluster.rafts if raft.term >= leader.term]
        if not is_quorum(reached, leader.voters):
            self._report(f"the membership change in entry {index} leaves no reachable majority")

    def _report(self, violation: str) -> None:
        self._cluster.violations.append(f"at {self._cluster.loop.time():.1f} s, {violation}")


def _has_majority(running: Mapping[str, Raft]) -> bool:
    """Return whether a majority is up, according to the running member with the newest log."""
    newest = max(running.values(), key=lambda raft: raft._position(), default=None)
    if newest is None:
        return False
    committed = newest._journal.configurations.last_committed(newest.commit_index)
    return is_quorum(running, newest.voters) and is_quorum(running, committed.voters)
