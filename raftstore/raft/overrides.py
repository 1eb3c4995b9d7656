"""Fixes for the parts of PySyncObj 0.3.17 that break a rule of Raft.

Each class enforces one rule and then calls the library. Section numbers refer to the extended Raft
paper. `tests/unit/raftstore/test_overrides.py` removes one class at a time and demonstrates the
resulting failure.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any

from raftstore.failures import apply_failure
from raftstore.raft import consensus
from raftstore.raft.consensus import Position
from raftstore.raft.engine import Engine
from raftstore.raft.messages import (
    AppendReply,
    AppendRequest,
    Message,
    VoteReply,
)

_logger = logging.getLogger(__name__)


class TruncateOnlyOnConflict(Engine):
    """Makes a follower delete entries only if they conflict with the leader's (Raft paper, 5.3).

    PySyncObj deletes everything after the previous entry of any append. A repeated message or a
    heartbeat would therefore remove entries that the leader has already counted towards a majority.
    """

    _has_new_entries = False

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        if message["term"] >= self.term:
            previous = Position(message["previous_term"], message["previous_index"])
            moved, entries = consensus.skip_present(
                self._wal, self.commit_index, previous, message["entries"]
            )
            if moved != previous:
                message = {
                    **message,
                    "previous_term": moved.term,
                    "previous_index": moved.index,
                    "entries": entries,
                }
            self._has_new_entries = bool(entries)
        super()._on_append(peer, message)

    def may_truncate(self) -> bool:
        return self._has_new_entries


class CommitOnlyMatchedEntries(Engine):
    """Makes a follower commit at most up to the last new entry (Raft paper, figure 2).

    PySyncObj commits up to the end of the follower's log, which may contain entries from an older
    leader.
    """

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        matched = message["previous_index"] + len(message["entries"])
        if message["commit"] > matched:
            message = {**message, "commit": matched}
        super()._on_append(peer, message)


class IgnoreStaleReplies(Engine):
    """Ignores responses from an earlier term (Raft paper, 5.1).

    PySyncObj's responses have no term, so a delayed response could acknowledge entries that its
    sender never received.
    """

    def _on_append_reply(self, peer: str, message: AppendReply) -> None:
        if message["term"] >= self.term:
            super()._on_append_reply(peer, message)


class AdoptHigherTerms(Engine):
    """Rejects stale requests, and adopts a higher term from any response (Raft paper, 5.1).

    PySyncObj drops a stale append silently and never reads a term from a response. A member whose
    term is ahead would then ignore the leader forever, because pre-vote keeps it from deposing that
    leader.
    """

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        if message["term"] < self.term:
            rejection = AppendReply(
                type="append_reply",
                term=self.term,
                accepted=False,
                previous=message["previous_index"],
                match=0,
            )
            self.send(peer, rejection)
        super()._on_append(peer, message)

    def receive(self, peer: str, message: Message) -> None:
        # The term of a pre-vote is only a proposal, so its response names the current term too.
        if message["type"].endswith("_reply"):
            term = message["current"] if message["type"] == "pre_vote_reply" else message["term"]
            if term > self.term:
                self.step_down(term)
        super().receive(peer, message)


class CountEachVoteOnce(Engine):
    """Counts each voter's vote only once (Raft paper, 5.2).

    PySyncObj counts messages, including duplicates and messages from members that may not vote.
    """

    _votes: tuple[int, frozenset[str]] = (0, frozenset())

    def _on_vote_reply(self, peer: str, message: VoteReply) -> None:
        voted = self._votes[1] if self._votes[0] == self.term else frozenset()
        is_new = peer in self._journal.configurations.current.voters and peer not in voted
        if is_new and message["granted"] and message["term"] == self.term:
            self._votes = self.term, voted | {peer}
            super()._on_vote_reply(peer, message)


class PersistBeforeSending(Engine):
    """Persists the term, vote and entries before sending messages that depend on them.

    Figure 2 of the Raft paper requires this, but PySyncObj sends messages immediately and never
    syncs. This class holds them until the driver has synced the log. A leader may send its entries
    earlier, once its term is durable (thesis 10.2.1).
    """

    def send(self, peer: str, message: Message) -> None:
        self._ready.append((peer, message))

    def send_append(self, peer: str, message: AppendRequest) -> bool:
        if self._wal.durable_index >= self.noop_index:
            return super().send_append(peer, message)
        self._ready.append((peer, message))
        return True


class CommitOnlyDurableEntries(Engine):
    """Counts the leader towards a quorum only for entries that are on its disk (thesis 10.2.1).

    PySyncObj always counts the leader, so a single voter would commit before its log is synced.
    """

    def limit_commit(self, before: int, proposed: int) -> int:
        durable = self._wal.durable_index
        if proposed <= durable:
            return proposed
        # Section 5.4.2: only an entry of the current term is committed by counting.
        return max(before, durable) if durable >= self.noop_index else before


class StopOnApplyError(Engine):
    """Stops the member if an entry raises an exception.

    PySyncObj would apply the entry again in every tick, on top of its partial effect. Skipping the
    entry would also violate state machine safety (Raft paper, figure 3), because the other members
    may have applied it.
    """

    def execute(self, index: int, entry: bytes) -> Any:
        try:
            return super().execute(index, entry)
        except Exception as error:
            _logger.exception("failed to apply entry %d", index)
            raise apply_failure(index, error) from error


class IsolateCallbacks(Engine):
    """Catches exceptions from proposal callbacks, so that each entry is applied exactly once.

    PySyncObj would otherwise apply the entry again on this member only, which violates state
    machine safety (Raft paper, figure 3).
    """

    def call_back(self, callback: Callable[..., None], *arguments: Any) -> None:
        try:
            super().call_back(callback, *arguments)
        except Exception:
            _logger.exception("the callback of a proposal failed")


class Guarded(
    AdoptHigherTerms,
    CommitOnlyMatchedEntries,
    TruncateOnlyOnConflict,
    IgnoreStaleReplies,
    CountEachVoteOnce,
    PersistBeforeSending,
    CommitOnlyDurableEntries,
    StopOnApplyError,
    IsolateCallbacks,
):
    """PySyncObj with all of the overrides in this module applied."""

    def __init__(self, *arguments: Any) -> None:
        self._ready: list[tuple[str, Message]] = []
        super().__init__(*arguments)

    def take_ready(self) -> list[tuple[str, Message]]:
        """Return the waiting messages. The driver calls this after it has synced the log."""
        ready, self._ready = self._ready, []
        return ready
