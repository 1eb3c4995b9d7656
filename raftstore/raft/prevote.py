"""Adds pre-vote and leader stickiness to the library's elections (thesis 9.6 and 4.2.3)."""

from __future__ import annotations

import math

from raftstore.raft import consensus
from raftstore.raft.consensus import Position, SafetyViolation
from raftstore.raft.messages import (
    AppendRequest,
    PreVoteReply,
    PreVoteRequest,
    TimeoutNow,
    VoteRequest,
)
from raftstore.raft.overrides import Guarded


class PreVote(Guarded):
    """Starts an election only after a majority has granted a pre-vote."""

    _leader_seen_s = -math.inf
    _pre_votes: set[str] | None = None

    def may_campaign(self) -> bool:
        voters = self._journal.configurations.current.voters
        if not self._is_eligible():
            self.expect_election()
            return False
        if not self.is_taking_over and not self._has_pre_votes():
            self.expect_election()
            self.step_down(self.term)
            self._pre_votes = {self._name}
            last = self._position()
            request = PreVoteRequest(
                type="pre_vote", term=self.term + 1, last_term=last.term, last_index=last.index
            )
            for peer in voters:
                if peer != self._name:
                    self.send(peer, request)
            if not self._has_pre_votes():
                return False
        self._pre_votes = None
        return True

    def _is_eligible(self) -> bool:
        """Return whether this member is a voter, or its removal may be uncommitted (thesis 4.2.2).

        A leader that removed itself may have the only log that can win an election.
        """
        configurations = self._journal.configurations
        committed = configurations.last_committed(self.commit_index)
        return self._name in configurations.current.voters or self._name in committed.voters

    def _has_pre_votes(self) -> bool:
        voters = self._journal.configurations.current.voters
        return consensus.is_quorum(self._pre_votes or (), voters)

    def _on_pre_vote(self, peer: str, message: PreVoteRequest) -> None:
        theirs = Position(message["last_term"], message["last_index"])
        granted = consensus.grants_pre_vote(
            self.term, message["term"], self._position(), theirs, self._is_leader_alive()
        )
        reply = PreVoteReply(
            type="pre_vote_reply", term=message["term"], granted=granted, current=self.term
        )
        self.send(peer, reply)

    def _on_pre_vote_reply(self, peer: str, message: PreVoteReply) -> None:
        if self._pre_votes is None or message["term"] != self.term + 1 or not message["granted"]:
            return
        self._pre_votes.add(peer)
        if self._has_pre_votes():
            self.expect_election(0.0)
            self.doTick()

    def _on_vote(self, peer: str, message: VoteRequest) -> None:
        if message["by_transfer"] or not self._is_leader_alive():
            if message["term"] > self.term:
                self._pre_votes = None
            super()._on_vote(peer, message)

    def _on_timeout_now(self, peer: str, message: TimeoutNow) -> None:
        if self._name in self._journal.configurations.current.voters:
            super()._on_timeout_now(peer, message)

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        self._saw_leader(message["term"])
        super()._on_append(peer, message)

    def follow_leader(self, peer: str, term: int) -> bool:
        self._saw_leader(term)
        return super().follow_leader(peer, term)

    def step_down(self, term: int) -> None:
        self._pre_votes = None
        super().step_down(term)

    def peer_silenced(self, peer: str) -> None:
        """Start a pre-vote soon if `peer` is the leader, because a lost connection suggests a
        crash.
        """
        if peer == self.leader and not self.is_leader:
            self._leader_seen_s = -math.inf
            self.expect_early_election()

    def expect_early_election(self) -> None:
        """Shorten the election timer.

        This is safe, because a pre-vote does not disturb a live leader.
        """
        is_alone = [*self._journal.configurations.current.voters] == [self._name]
        share = 0.0 if is_alone else self._randomness.uniform(0.05, 0.4)
        self.expect_election(share * self._timing.election_timeout_s[0])

    def _saw_leader(self, term: int) -> None:
        if term == self.term and self.is_leader:
            raise SafetyViolation(f"two leaders in term {term}")
        if term >= self.term:
            self._leader_seen_s, self._pre_votes = self._clock.now(), None

    def _is_leader_alive(self) -> bool:
        silent_s = self._clock.now() - self._leader_seen_s
        return self.is_leader or silent_s < self._timing.election_timeout_s[0]

    def _position(self) -> Position:
        _, index, term = self._wal.entries[-1]
        return Position(term, index)
