"""The consensus logic of one member, without I/O.

PySyncObj runs the protocol (see `engine`). The class `Raft` adds proposals that always report an
outcome, membership changes with learners, and leadership transfer with a timeout.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

from pysyncobj import FAIL_REASON

from raftstore.errors import UnhealthyCluster
from raftstore.raft.configurations import CONFIGURATION
from raftstore.raft.consensus import Position
from raftstore.raft.engine import REGULAR
from raftstore.raft.interface import Callback, Outcome
from raftstore.raft.membership import Configuration, Peer, check_change
from raftstore.raft.messages import (
    AppendRequest,
)
from raftstore.raft.replication import FlowControl

_logger = logging.getLogger(__name__)


@dataclass
class _Transfer:
    target: str
    deadline_s: float
    done: Callable[[bool], None]
    retry_s: float = 0.0


class Raft(FlowControl):
    """The Raft state of one member. The constructor takes the same arguments as `engine.Engine`."""

    def __init__(self, *arguments: Any) -> None:
        self._proposals: dict[int, Callback] = {}
        self._transfer: _Transfer | None = None
        self._is_changing_members = False
        self._leader_commit_index = 0
        super().__init__(*arguments)
        self._update_peers()
        self.expect_early_election()

    # ---- State

    @property
    def key(self) -> str:
        """This member's ID."""
        return self._name

    @property
    def configuration(self) -> Configuration:
        """The current membership configuration, which may not be committed yet."""
        return self._journal.configurations.current

    @property
    def voters(self) -> Mapping[str, Peer]:
        return self.configuration.voters

    @property
    def members(self) -> Mapping[str, Peer]:
        return self.configuration.members

    def configuration_at(self, index: int) -> Configuration:
        """Return the configuration that a snapshot at `index` must contain."""
        return self._journal.configurations.as_of(index)

    @property
    def known_commit_index(self) -> int:
        """Return the highest commit index that this member has learned of."""
        return max(self.commit_index, self._leader_commit_index)

    @property
    def has_committed_in_term(self) -> bool:
        """Whether this member is the leader and has applied every committed entry of earlier
        terms.
        """
        return self.is_leader and self.applied_index >= self.noop_index

    @property
    def has_work(self) -> bool:
        """Whether Raft must run again now to commit entries, apply them or send a new commit
        index.
        """
        if self.commit_index > self.applied_index:
            return True
        if not self.is_leader:
            return False
        can_commit = len(self.voters) == 1 and self._name in self.voters
        return self._responds_to_clients or (
            can_commit and self._wal.durable_index > self.commit_index
        )

    @property
    def needs_tick(self) -> bool:
        """Whether `doTick` has work to do.

        Event loop iterations that only serve reads rarely need it.
        """
        if self.commit_index > self.applied_index or self._clock.now() >= self.due_s():
            return True
        if not self.is_leader:
            return False
        is_busy = self._responds_to_clients or self._transfer or self._is_changing_members
        is_committed = self.commit_index == self._wal.last_index
        return bool(is_busy) or not is_committed or any(map(self._is_due, self._flows))

    def due_s(self) -> float:
        due_s = super().due_s()
        return due_s if self._transfer is None else min(due_s, self._transfer.deadline_s)

    def doTick(self, timeToWait: float = 0.0) -> None:
        super().doTick(timeToWait)
        if self._transfer is not None:
            self._hand_over(self._transfer)
        if self._is_changing_members and self.is_leader:
            self._finish_change()

    def role_changed(self, was_leader: bool) -> None:
        if was_leader != self.is_leader:
            verb = "is no longer the leader" if was_leader else "is the leader"
            _logger.info(
                "%s %s in term %d", self.configuration.name_of(self._name), verb, self.term
            )
            self.set_followers(())
            self._responds_to_clients = False
            self._update_peers()
        if was_leader:
            self.expect_election()
            self.fail_pending_proposals()
        if self.leader is not None:
            self._end_transfer(self.leader)
        self._driver.leadership_changed()

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        if message["term"] >= self.term:
            self._leader_commit_index = message["commit"]
        super()._on_append(peer, message)

    def installed(self, position: Position, configuration: Configuration) -> None:
        """Reset the log and indexes after the driver has installed a snapshot (Raft paper, section
        7).
        """
        self._journal.restart_at(position.index, position.term, configuration)
        self.commit_index = self.applied_index = position.index

    # ---- Proposals

    def propose(self, command: bytes, callback: Callback) -> None:
        """Append a command. The callback receives its outcome exactly once."""
        if not self.is_leader or self._transfer is not None:
            callback(Outcome.REFUSED, None)
        else:
            self._propose(REGULAR + command, callback)

    def _propose(self, entry: bytes, callback: Callback) -> None:
        index = self._wal.last_index + 1
        self._proposals[index] = callback
        self.append(entry, partial(self._applied, index))

    def _applied(self, index: int, result: Any, reason: int) -> None:
        outcome = Outcome.APPLIED if reason == FAIL_REASON.SUCCESS else Outcome.REFUSED
        self.call_back(self._proposals.pop(index), outcome, result)

    def fail_pending_proposals(self) -> None:
        """Report an unknown outcome for every proposal that has not been applied."""
        self.forget_callbacks()
        proposals, self._proposals = self._proposals, {}
        for callback in proposals.values():
            self.call_back(callback, Outcome.UNKNOWN, None)

    # ---- Leadership transfer (thesis 3.10)

    def transfer_leadership(self, target: str, done: Callable[[bool], None]) -> None:
        """Transfer leadership to `target`, and reject writes during the transfer.

        Calls `done(True)` once the target is the leader. Calls `done(False)` after an election
        timeout, if another member wins, or if this member is not the leader. Any earlier transfer
        is cancelled.
        """
        self._end_transfer(None)
        if target not in self._flows:
            done(False)
            return
        deadline_s = self._clock.now() + self._timing.election_timeout_s[1]
        self._transfer = _Transfer(target, deadline_s, done)

    def give_up_transfer(self) -> None:
        self._end_transfer(None)

    def best_successor(self) -> str | None:
        """Return the voter with the longest log among those that have responded recently."""
        alive = self._alive() & set(self._flows) & set(self.voters)
        return max(sorted(alive), key=self.match_index, default=None)

    def _hand_over(self, transfer: _Transfer) -> None:
        """Ask the transfer target to start an election once all entries are applied.

        The request is repeated at each heartbeat.
        """
        now_s = self._clock.now()
        is_idle = self.is_leader and self.applied_index == self._wal.last_index
        if now_s >= transfer.deadline_s:
            self._end_transfer(None)
        elif is_idle and now_s >= transfer.retry_s and self.request_takeover(transfer.target):
            transfer.retry_s = now_s + self._timing.heartbeat_s

    def _end_transfer(self, leader: str | None) -> None:
        transfer, self._transfer = self._transfer, None
        if transfer is not None:
            transfer.done(leader == transfer.target)

    # ---- Membership (thesis chapter 4)

    @property
    def can_change(self) -> bool:
        """Whether a membership change may start now."""
        is_committed = self._journal.configurations.index <= self.commit_index
        return self.has_committed_in_term and self._transfer is None and is_committed

    def change_members(
        self, change: Callable[[Configuration], Configuration], callback: Callback
    ) -> None:
        """Replicate the configuration that `change` returns, which takes effect immediately.

        Raises StoreError if another change is in progress, if this member has not committed an
        entry as leader, or if too few voters would be alive.
        """
        if not self.has_committed_in_term or self._transfer is not None:
            raise UnhealthyCluster("this member is not the leader, or leadership is changing")
        if not self.can_change:
            raise UnhealthyCluster("another membership change is in progress")
        after = change(self.configuration)
        check_change(self.configuration, after, self._alive(), self.matches, self.commit_index)
        self._propose(CONFIGURATION + after.pack(), callback)

    def configuration_changed(self) -> None:
        self._update_peers()
        self._driver.configuration_changed()

    def _update_peers(self) -> None:
        """Update PySyncObj's set of peers from the current configuration.

        A leader keeps replicating to removed members until `_finish_change` runs.
        """
        followers = dict.fromkeys([*self.members, *self._flows])
        followers.pop(self._name, None)
        self.set_peers(self.voters, [peer for peer in followers if peer not in self.voters])
        self.set_followers(followers if self.is_leader else ())
        self._is_changing_members = True

    @property
    def awaits_first_replies(self) -> bool:
        """Whether a follower has not had an election timeout yet to respond to this leader."""
        return not self._alive().issuperset(self._not_timed_out())

    def _alive(self) -> set[str]:
        """Return this member and the followers that have responded within an election timeout."""
        replied = (peer for peer in self._not_timed_out() if self._flows[peer].has_replied)
        return {self._name, *replied}

    def _not_timed_out(self) -> list[str]:
        oldest_s = self._clock.now() - self._timing.election_timeout_s[0]
        return [peer for peer in self._flows if self.last_reply_s(peer) > oldest_s]

    def _finish_change(self) -> None:
        """Finish a membership change once it has been applied, and stop replicating to removed
        members.

        The removed members are first sent the commit index, so that they learn of their removal.
        """
        if self.applied_index < self._journal.configurations.index:
            return
        is_removed = self._name not in self.voters
        notified = [peer for peer in self._flows if is_removed or peer not in self.members]
        self.send_entries_to(notified, is_heartbeat=False)
        self.set_followers([peer for peer in self._flows if peer in self.members])
        self._update_peers()
        self._is_changing_members = False
        if is_removed:
            # Thesis 4.2.2. The successor receives the remaining entries first, on the same link.
            if (successor := self.best_successor()) is not None:
                self.send(successor, {"type": "timeout_now", "term": self.term})
            self.step_down(self.term)
