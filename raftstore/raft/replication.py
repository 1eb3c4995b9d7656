"""Adds flow control to PySyncObj's replication, like etcd's probe and replicate states.

Without flow control, the library sends the whole missing log with no limit, resends entries after
each acknowledgement, and backtracks through a divergent log by one entry per round trip.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from raftstore.raft import consensus
from raftstore.raft.messages import (
    AppendReply,
    AppendRequest,
    Message,
)
from raftstore.raft.prevote import PreVote

MAX_UNACKNOWLEDGED_ENTRIES = 4096


@dataclass
class _Flow:
    """The replication state of one follower.

    While `probing`, the leader sends one message at a time to find where the logs match. After
    that, messages are pipelined.
    """

    probing: bool = True
    awaiting: bool = False
    sent_commit: int = 0
    has_replied: bool = False
    """Whether the follower has responded to this leader. Until then, `last_reply_s` is the time at
    which replication started.
    """


class FlowControl(PreVote):
    """Controls when PySyncObj's `__sendAppendEntries` runs, and which followers it sends to."""

    def __init__(self, *arguments: Any) -> None:
        self._flows: dict[str, _Flow] = {}
        self._linked: set[str] = set()
        self._sent_index = 0
        self._responds_to_clients = False
        self._has_deferred = False
        """Whether the previous tick also put its responses ahead of its messages."""
        self._acknowledged: tuple[int, int] | None = None
        """The term and the match index of this follower's latest acknowledgement."""
        self._is_commit_notice = False
        super().__init__(*arguments)

    @property
    def matches(self) -> Mapping[str, int]:
        """The match index of each follower. Empty unless this member is the leader."""
        return {peer: self.match_index(peer) for peer in self._flows}

    def set_followers(self, peers: Collection[str]) -> None:
        self._flows = {peer: self._flows.get(peer) or _Flow() for peer in peers}

    def link_up(self, peer: str) -> None:
        """Resume replication to a reconnected peer from its last acknowledged entry.

        Messages that were in flight on the old link may have been lost.
        """
        self._linked.add(peer)
        self._acknowledged = None
        if peer in self._flows:
            self._flows[peer] = _Flow(has_replied=self._flows[peer].has_replied)
            if match := self.match_index(peer):
                self.set_next_index(peer, match + 1)
        if self.leader is None:
            self.expect_early_election()

    def link_down(self, peer: str) -> None:
        self._linked.discard(peer)

    # ---- Sending

    def before_apply(self) -> None:
        """Send new entries before applying committed ones, so that followers write in parallel."""
        self._has_deferred = self._responds_to_clients
        self._responds_to_clients = self.commit_index > self.applied_index
        if self._responds_to_clients and self.is_leader:
            self.replicate()

    def replicate(self) -> None:
        # A commit index or a heartbeat would delay responses to clients. The next tick sends it.
        # A backlog takes many ticks to apply, and followers would start an election meanwhile.
        may_defer = self._responds_to_clients and not self._has_deferred
        if may_defer and self._wal.last_index == self._sent_index:
            return
        self._sent_index = self._wal.last_index
        beat = self.is_heartbeat_due
        due = [
            peer for peer in self._flows if peer in self._linked and (beat or self._is_due(peer))
        ]
        if due or beat:
            self.send_entries_to(due, is_heartbeat=beat)

    def _is_due(self, peer: str) -> bool:
        flow, next_index = self._flows[peer], self.next_index(peer)
        if next_index <= self._wal.first_index:
            return True  # The follower needs a snapshot.
        if next_index <= self._wal.last_index:
            return self._has_window(peer)
        return not flow.probing and flow.sent_commit < self.commit_index

    def _has_window(self, peer: str) -> bool:
        unacknowledged = self.next_index(peer) - self.match_index(peer)
        flow = self._flows[peer]
        return not flow.awaiting if flow.probing else unacknowledged <= MAX_UNACKNOWLEDGED_ENTRIES

    def send_append(self, peer: str, message: AppendRequest) -> bool:
        flow, is_sent = self._flows[peer], super().send_append(peer, message)
        if flow.probing or not is_sent:
            self.set_next_index(peer, message["previous_index"] + 1)
        if is_sent:
            flow.awaiting, flow.sent_commit = flow.probing, message["commit"]
        return is_sent and self._has_window(peer)

    # ---- Responses

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        is_news = self.commit_index < message["commit"] <= message["previous_index"]
        self._is_commit_notice = is_news and not message["entries"]
        super()._on_append(peer, message)

    def send(self, peer: str, message: Message) -> None:
        """Do not repeat an acknowledgement for a message that only advanced the commit index.

        If that message was also a heartbeat or a probe, the next heartbeat gets a response.
        """
        if message["type"] == "append_reply" and message["accepted"]:
            previous, self._acknowledged = self._acknowledged, (message["term"], message["match"])
            if self._is_commit_notice and previous == self._acknowledged:
                return
        super().send(peer, message)

    def heard_from(self, peer: str) -> None:
        if peer in self._flows:
            self._flows[peer].has_replied = True
            super().heard_from(peer)

    def snapshot_installed_by(self, peer: str, index: int) -> None:
        reply = AppendReply(
            type="append_reply", term=self.term, accepted=True, previous=index, match=index
        )
        self._on_append_reply(peer, reply)

    def _on_append_reply(self, peer: str, message: AppendReply) -> None:
        flow = self._flows.get(peer)
        if flow is None:
            return
        flow.has_replied |= message["term"] == self.term
        next_index, match = self.next_index(peer), self.match_index(peer)
        if message["accepted"]:
            super()._on_append_reply(peer, message)
            self.set_next_index(peer, max(next_index, self.match_index(peer) + 1))
            if message["term"] == self.term:
                flow.probing = flow.awaiting = False
            return
        previous = message["previous"]
        if message["term"] != self.term:
            return
        if previous <= match or (flow.probing and previous != next_index - 1):
            self.heard_from(peer)  # This rejection refers to a message that was superseded.
            return
        retry_after = max(match, min(previous - 1, message["match"]))
        super()._on_append_reply(peer, {**message, "match": retry_after})
        flow.probing, flow.awaiting = True, False

    def retry_after(self, previous: int, proposed: int) -> int:
        if not self._wal.first_index < previous <= self._wal.last_index:
            return proposed
        return consensus.before_conflicting_term(self._wal, self.commit_index, previous)
