"""Compares the members' state hashes periodically.

The leader appends a checkpoint to the log. Each member hashes its state at that entry in the
background, and sends the hash to its peers. A member that a majority contradicts stops itself, so
the leader's state has no more weight than a follower's.

The hash covers the keys, the history since the last compaction, leases, users, roles and alarms. It
is computed in steps of 1,000 records or 1 MiB, with pauses of 20 ms.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from enum import Enum, auto

from actors.seams import Clock
from actors.seams.clock import TimerHandle
from raftstore.mvcc.state_hash import HASH_VERSION, partial_hashes
from raftstore.raft.consensus import quorum
from raftstore.raft.messages import StateHash
from raftstore.raft.node import RaftNode
from raftstore.state import CHECKPOINT, ReplicatedState

PAUSE_S = 0.02
"""The pause between two steps of hashing, in which the member serves requests."""
_logger = logging.getLogger(__name__)


class Verdict(Enum):
    UNDECIDED = auto()
    CONFIRMED = auto()
    OUTVOTED = auto()
    """A majority of the voters agrees on another hash."""
    SPLIT = auto()
    """No hash can have a majority, even with the voters that have not reported."""


def judge(own_hash: int, hashes: Mapping[str, int], voters: Collection[str]) -> Verdict:
    """Judge a member's hash, given the hashes reported for the same checkpoint by member ID."""
    votes = Counter(hashes[voter] for voter in voters if voter in hashes)
    if not votes:
        return Verdict.UNDECIDED
    [(leading_hash, count)] = votes.most_common(1)
    majority, missing = quorum(len(voters)), len(voters) - votes.total()
    if count >= majority:
        return Verdict.CONFIRMED if leading_hash == own_hash else Verdict.OUTVOTED
    return Verdict.SPLIT if count + missing < majority else Verdict.UNDECIDED


class HashCheck:
    """One member's part in the comparison. `on_split` must raise the alarm CORRUPT."""

    def __init__(
        self,
        node: RaftNode,
        state: ReplicatedState,
        clock: Clock,
        interval_s: float,
        on_split: Callable[[], None],
    ) -> None:
        self._node, self._state, self._clock = node, state, clock
        self._interval_s, self._on_split = interval_s, on_split
        self._reports: dict[str, StateHash] = {}
        """The latest report of each member, including this one."""
        self._step_timer: TimerHandle | None = None
        self._timer = clock.call_later(interval_s, self._propose_checkpoint)
        self.confirmed_index = 0
        """The latest checkpoint at which a majority had this member's hash."""
        state.on_checkpoint, node.on_state_hash = self._start_hashing, self._record

    def stop(self) -> None:
        self._timer.cancel()
        if self._step_timer is not None:
            self._step_timer.cancel()

    def _propose_checkpoint(self) -> None:
        raft = self._node.raft
        if raft.is_leader and len(raft.members) > 1 and self._step_timer is None:
            self._node.propose(CHECKPOINT, lambda outcome, result: None)
        self._timer = self._clock.call_later(self._interval_s, self._propose_checkpoint)

    def _start_hashing(self, index: int) -> None:
        # A member that replays its log passes many checkpoints, and hashes one at a time.
        if self._step_timer is None:
            steps = partial_hashes(self._state.machine)
            self._step_timer = self._clock.call_later(PAUSE_S, self._step, index, steps, 0)

    def _step(self, index: int, steps: Iterator[int], total: int) -> None:
        self._step_timer = None
        if (part := next(steps, None)) is not None:
            total += part
            self._step_timer = self._clock.call_later(PAUSE_S, self._step, index, steps, total)
            return
        raft = self._node.raft
        report = StateHash(
            type="state_hash", term=raft.term, version=HASH_VERSION, index=index, hash=total
        )
        for peer in raft.members:
            if peer != raft.key:
                self._node.post(peer, report)
        self._record(raft.key, report)

    def _record(self, member: str, report: StateHash) -> None:
        if report["version"] != HASH_VERSION:
            return
        raft = self._node.raft
        reports = {**self._reports, member: report}
        self._reports = {key: reports[key] for key in raft.members if key in reports}
        own = self._reports.get(raft.key)
        if own is not None and own["index"] == report["index"]:
            self._compare(own["index"], own["hash"])

    def _compare(self, index: int, own_hash: int) -> None:
        raft = self._node.raft
        hashes = {key: r["hash"] for key, r in self._reports.items() if r["index"] == index}
        differing = [raft.configuration.name_of(key) for key in hashes if hashes[key] != own_hash]
        difference = f"the state at entry {index} differs from that of {', '.join(differing)}"
        if differing:
            _logger.error("state hash check failed: %s", difference)
        verdict = judge(own_hash, hashes, raft.voters)
        if verdict is Verdict.CONFIRMED:
            self.confirmed_index = index
        elif verdict is Verdict.OUTVOTED:
            self._node.stop_as_corrupt(difference)
        elif verdict is Verdict.SPLIT and raft.is_leader:
            self._on_split()
