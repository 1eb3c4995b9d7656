"""Bugs in membership and quorums."""

from __future__ import annotations

from typing import Any

from campaigns.patching import Patch, replace
from raftstore.raft import consensus, core, node


def _anybody_counts(original: Any) -> Any:
    def limit_commit(self: Any, before: int, proposed: int) -> int:
        matches = sorted([*self.matches.values(), self._wal.durable_index], reverse=True)
        counted = matches[consensus.quorum(len(self.voters)) - 1]
        return counted if counted > before and self._wal.term_at(counted) == self.term else before

    return limit_commit


def _founders_again(original: Any) -> Any:
    def restore(self: Any, loaded: Any) -> Any:
        found = original(self, loaded)
        return found if self._bootstrap.joins else self._bootstrap.configuration()

    return restore


def _only_current_voters(original: Any) -> Any:
    return lambda self: self.key in self.voters


def _alive_without_reply(original: Any) -> Any:
    return lambda self: {self.key, *self._not_timed_out()}


PLANTED: dict[str, Patch] = {
    "a leader that removes itself never campaigns": replace(
        core.Raft, "_is_eligible", _only_current_voters
    ),
    "a new leader counts dead members as alive": replace(core.Raft, "_alive", _alive_without_reply),
    "learners and removed members count in quorums": replace(
        core.Raft, "limit_commit", _anybody_counts
    ),
    "snapshots have the founders as members": replace(node.RaftNode, "_restore", _founders_again),
}
