"""Bugs in replication, elections and linearizable reads."""

from __future__ import annotations

from typing import Any

from campaigns.patching import Patch, replace, several
from raftstore.member import Member
from raftstore.raft import consensus, core, engine, node


def _stock_truncation(original: Any) -> Any:
    """Inject a bug that treats entries the log already has as conflicts, unless they are
    committed.

    The assertion against truncating committed entries reports this bug. Losing an acknowledged
    write takes an exact order of messages, so `test_overrides` shows the loss with a fixed schedule
    and the library's own truncation.
    """

    def skip_present(log: Any, commit_index: int, previous: Any, entries: Any) -> Any:
        moved, _ = original(log, commit_index, previous, ())
        entries = entries[moved.index - previous.index :]
        original(log, commit_index, moved, [(b"", index, -1) for _, index, _ in entries[:1]])
        return moved, entries

    return skip_present


def _no_read_index(original: Any) -> Any:
    return lambda self, done: done(self.raft.is_leader)


def _local_reads(original: Any) -> Any:
    return lambda self, operation, serializable, ready: original(self, operation, True, ready)


def _hasty_reads(original: Any) -> Any:
    return property(lambda self: self.is_leader)


def _minority_commit(original: Any) -> Any:
    def limit_commit(self: Any, before: int, proposed: int) -> int:
        highest = max(before, self._wal.durable_index, *self.matches.values())
        return highest if self._wal.term_at(highest) == self.term else before

    return limit_commit


def _unmatched_commit(original: Any) -> Any:
    def on_append(self: Any, peer: str, message: Any) -> None:
        original(self, peer, message)
        if message["term"] == self.term:
            self.commit_index = max(self.commit_index, min(message["commit"], self._wal.last_index))

    return on_append


def _any_vote(original: Any) -> Any:
    def on_vote(self: Any, peer: str, message: Any) -> None:
        original(self, peer, message)
        if message["term"] == self.term:
            self.send(peer, {"type": "vote_reply", "term": self.term, "granted": True})

    return on_vote


def _short_logs_win(original: Any) -> Any:
    return lambda self, peer, message: original(self, peer, message | {"last_term": 1 << 62})


def _short_logs_may_try(original: Any) -> Any:
    return lambda current, term, own, theirs, alive: term > current and not alive


PLANTED: dict[str, Patch] = {
    "stock truncation": replace(consensus, "skip_present", _stock_truncation),
    "no read index": replace(node.RaftNode, "read_barrier", _no_read_index),
    "reads from the local state": replace(Member, "read", _local_reads),
    "reads before an entry of the own term": replace(
        core.Raft, "has_committed_in_term", _hasty_reads
    ),
    "commit by a minority": replace(core.Raft, "limit_commit", _minority_commit),
    "a follower commits what it did not match": replace(core.Raft, "_on_append", _unmatched_commit),
    "votes for anybody": replace(engine.Engine, "_on_vote", _any_vote),
    "votes for shorter logs": several(
        replace(engine.Engine, "_on_vote", _short_logs_win),
        replace(consensus, "grants_pre_vote", _short_logs_may_try),
    ),
}
