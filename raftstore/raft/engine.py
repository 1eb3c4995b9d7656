"""Adapts PySyncObj to our log, peer links and state machine, without making Raft decisions.

The library runs the election timer, requests and grants votes, becomes leader, sends and accepts
entries, advances the commit index, checks its quorum and transfers leadership. This module
translates the library's messages to and from our wire format, and is the only module that uses the
library's private names. The methods under "Hooks" keep the library's behaviour unless a subclass
overrides them. The inheritance chain is:

Engine -> overrides.Guarded -> prevote.PreVote -> replication.FlowControl -> core.Raft
"""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Collection, Iterable
from typing import Any

from pysyncobj import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport

from actors.seams import Clock, Randomness
from raftstore.failures import UnknownOperation
from raftstore.raft import library
from raftstore.raft.configurations import CONFIGURATION
from raftstore.raft.consensus import Entry, Position
from raftstore.raft.interface import RaftDriver, Timing
from raftstore.raft.journal import WalJournal
from raftstore.raft.library import STATE
from raftstore.raft.membership import Configuration
from raftstore.raft.messages import (
    AppendReply,
    AppendRequest,
    Message,
    PreVoteReply,
    PreVoteRequest,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)
from raftstore.raft.wal import Wal

REGULAR = b"\x00"
"""The first byte of an entry that holds a command for the state machine."""
_NO_OP = b"\x01"
MAX_APPLIED_PER_TICK = 256
MAX_APPLIED_BYTES_PER_TICK = 256 << 10
MAX_MESSAGE_ENTRIES = 4096
MAX_MESSAGE_BYTES = 1 << 20
_LibraryMessage = dict[str, Any]
_TICK_S = 1e-6
"""The library acts only when the time is strictly after a deadline."""


class _Node(int, Node):  # type: ignore[misc]
    """A PySyncObj node with a deterministic hash, so that sets iterate in the same order in every
    run.
    """


class _Transport(Transport):  # type: ignore[misc]
    def __init__(self, send: Callable[[Any, _LibraryMessage], None]) -> None:
        super().__init__(None, None, [])
        self.send = send


class Engine(library.SyncObj):  # type: ignore[misc]
    """The PySyncObj instance of one member.

    Call `receive` for each incoming message. Call `doTick` after each batch of messages, and when
    the time `due_s()` is reached.
    """

    _SyncObj__raftLeader: _Node | None
    _SyncObj__newAppendEntriesTime: float

    def __init__(
        self,
        name: str,
        configuration: Configuration,
        wal: Wal,
        applied: Position,
        timing: Timing,
        clock: Clock,
        randomness: Randomness,
        driver: RaftDriver,
    ) -> None:
        """Create the engine.

        `configuration` is the membership at the log position `applied`. The log may contain newer
        configurations.
        """
        self._name, self._wal, self._driver = name, wal, driver
        self._timing, self._clock, self._randomness = timing, clock, randomness
        self._journal = WalJournal(wal, applied.index, configuration, self.configuration_changed)
        self._nodes: dict[str, _Node] = {}
        self._role: tuple[bool, _Node | None] = (False, None)
        self._previous_index = 0
        self._by_transfer = False
        self._commit_before_tick = 0
        self._enter()
        # The library pickles an entry that exceeds its batch size, so `_batch` sets the limit.
        conf = SyncObjConf(autoTick=False, appendEntriesBatchSizeBytes=sys.maxsize)
        conf.journalFile = self._journal
        super().__init__(self._node(name), [], conf, transport=_Transport(self._from_library))
        conf.raftMinTimeout, conf.raftMaxTimeout = timing.election_timeout_s
        conf.leaderFallbackTimeout = timing.election_timeout_s[1]
        conf.appendEntriesPeriod = timing.heartbeat_s
        if wal.term < self.term:
            self._SyncObj__setCurrentTerm(self.term, None)
        self.commit_index = self.applied_index = max(applied.index, min(1, wal.first_index))

    def __dir__(self) -> Iterable[str]:
        """Return no attributes.

        Otherwise PySyncObj's constructor would evaluate every property while it looks for
        replicated methods.
        """
        return ()

    def _node(self, name: str) -> _Node:
        node = self._nodes.get(name)
        if node is None:
            node = self._nodes[name] = _Node(len(self._nodes) + 1)
            node._id = name
        return node

    def _enter(self) -> None:
        """Point PySyncObj at this member's clock and random generator before calling into it."""
        current = library.current
        current.now_s, current.randomness = self._clock.now(), self._randomness

    # ---- The library's state

    @property
    def term(self) -> int:
        term: int = self._SyncObj__raftCurrentTerm
        return term

    @property
    def is_leader(self) -> bool:
        leads: bool = self._SyncObj__raftState == STATE.LEADER
        return leads

    @property
    def leader(self) -> str | None:
        """Return the leader of the current term, if this member knows it."""
        node = self._SyncObj__raftLeader
        return None if node is None else str(node.id)

    @property
    def commit_index(self) -> int:
        index: int = self._SyncObj__raftCommitIndex
        return index

    @commit_index.setter
    def commit_index(self, index: int) -> None:
        self._SyncObj__raftCommitIndex = index

    @property
    def applied_index(self) -> int:
        index: int = self._SyncObj__raftLastApplied
        return index

    @applied_index.setter
    def applied_index(self, index: int) -> None:
        self._SyncObj__raftLastApplied = index

    @property
    def noop_index(self) -> int:
        """The index of the no-op entry that this leader appended at the start of its term."""
        index: int = self._SyncObj__noopIDx
        return index

    @property
    def is_taking_over(self) -> bool:
        """Whether the leader has asked this member to start an election immediately."""
        return bool(self._SyncObj__transferInProgress)

    @property
    def is_heartbeat_due(self) -> bool:
        return bool(library.current.now_s > self._SyncObj__newAppendEntriesTime)

    def due_s(self) -> float:
        """Return the latest time at which `doTick` must be called."""
        if self.is_leader:
            return float(self._SyncObj__newAppendEntriesTime) + _TICK_S
        return float(self._SyncObj__raftElectionDeadline) + _TICK_S

    def match_index(self, peer: str) -> int:
        index: int = self._SyncObj__raftMatchIndex[self._nodes[peer]]
        return index

    def next_index(self, peer: str) -> int:
        index: int = self._SyncObj__raftNextIndex[self._nodes[peer]]
        return index

    def set_next_index(self, peer: str, index: int) -> None:
        self._SyncObj__raftNextIndex[self._nodes[peer]] = index

    def last_reply_s(self, peer: str) -> float:
        return float(self._SyncObj__lastResponseTime[self._nodes[peer]])

    def set_peers(self, voters: Collection[str], observers: Collection[str]) -> None:
        """Set the voters, which count towards a quorum, and the observers, which only receive the
        log.

        PySyncObj always counts the local member as a voter. If the local member is not a voter, a
        dummy voter that never responds is added to compensate. With n voters and k responses, 1 + k
        > (n + 2) / 2 holds exactly when k > n / 2.
        """
        self._enter()
        others = [name for name in voters if name != self._name]
        if self._name not in voters:
            others.append("")
        self._SyncObj__otherNodes = set(map(self._node, others))
        self._SyncObj__readonlyNodes = set(map(self._node, observers))
        nodes = [self._nodes[name] for name in (*others, *observers)]
        for known, initial in (
            (self._SyncObj__raftNextIndex, self._wal.last_index + 1),
            (self._SyncObj__raftMatchIndex, 0),
            (self._SyncObj__lastResponseTime, library.current.now_s),
        ):
            kept = {node: known.get(node, initial) for node in nodes}
            known.clear()
            known.update(kept)
        if "" in others:
            self._SyncObj__lastResponseTime[self._nodes[""]] = -math.inf

    def expect_election(self, delay_s: float | None = None) -> None:
        """Restart the election timer with `delay_s`, or with a random election timeout by
        default.
        """
        self._enter()
        if delay_s is None:
            delay_s = self._SyncObj__generateRaftTimeout()
        self._SyncObj__raftElectionDeadline = library.current.now_s + delay_s - _TICK_S

    def step_down(self, term: int) -> None:
        """Become a follower in `term`, with no known leader."""
        if term > self.term:
            self._SyncObj__setCurrentTerm(term, None)
        self._SyncObj__raftLeader = None
        self._SyncObj__setState(STATE.FOLLOWER)
        self._report_role()

    def forget_callbacks(self) -> None:
        self._SyncObj__commandsWaitingCommit.clear()

    # ---- Calls into the library

    def doTick(self, timeToWait: float = 0.0) -> None:
        self._enter()
        self._commit_before_tick = self._SyncObj__raftCommitIndex
        self._onTick(timeToWait)

    def append(self, entry: bytes, callback: Callable[[Any, int], None]) -> None:
        """Append an entry at the leader. The callback receives the result and a FAIL_REASON."""
        self._enter()
        self._applyCommand(entry, callback)
        super()._checkCommandsToApply()

    def request_takeover(self, peer: str) -> bool:
        """Ask a voter to start an election.

        Return False if the voter's log is not up to date yet.
        """
        reasons: list[int] = []
        self.transferLeadership(self._node(peer), lambda _, reason: reasons.append(reason))
        return not reasons[0]

    def send_entries_to(self, peers: Iterable[str], *, is_heartbeat: bool) -> None:
        """Make PySyncObj send entries to each of `peers`, until `send` returns False for that
        peer.
        """
        heartbeat_s = self._SyncObj__newAppendEntriesTime
        self._SyncObj__connectedNodes = set(map(self._node, peers))
        super()._SyncObj__sendAppendEntries()
        if not is_heartbeat:
            self._SyncObj__newAppendEntriesTime = heartbeat_s

    def _deliver(self, peer: str, message: _LibraryMessage) -> None:
        self._enter()
        self._SyncObj__onMessageReceived(self._node(peer), message)
        self._report_role()

    def _report_role(self) -> None:
        role = self._SyncObj__raftState == STATE.LEADER, self._SyncObj__raftLeader
        if role != self._role:
            was_leader, self._role = self._role[0], role
            self.role_changed(was_leader)

    # ---- Messages from peers

    def receive(self, peer: str, message: Message) -> None:
        if message["type"] == "append":
            self._on_append(peer, message)
        elif message["type"] == "append_reply":
            self._on_append_reply(peer, message)
        elif message["type"] == "vote":
            self._on_vote(peer, message)
        elif message["type"] == "vote_reply":
            self._on_vote_reply(peer, message)
        elif message["type"] == "timeout_now":
            self._on_timeout_now(peer, message)
        elif message["type"] == "pre_vote":
            self._on_pre_vote(peer, message)
        elif message["type"] == "pre_vote_reply":
            self._on_pre_vote_reply(peer, message)
        else:
            self._driver.other_message(peer, message)

    def _on_pre_vote(self, peer: str, message: PreVoteRequest) -> None:
        """Do nothing: the library has no pre-vote, which `prevote` adds."""

    def _on_pre_vote_reply(self, peer: str, message: PreVoteReply) -> None:
        """Do nothing, like `_on_pre_vote`."""

    def _on_vote(self, peer: str, message: VoteRequest) -> None:
        request = {
            "type": "request_vote",
            "term": message["term"],
            "last_log_term": message["last_term"],
            "last_log_index": message["last_index"],
        }
        self._deliver(peer, request)

    def _on_vote_reply(self, peer: str, message: VoteReply) -> None:
        if message["granted"]:
            self._deliver(peer, {"type": "response_vote", "term": message["term"]})

    def _on_timeout_now(self, peer: str, message: TimeoutNow) -> None:
        self._deliver(peer, {"type": "timeout_now", "term": message["term"]})
        if self.is_taking_over:
            self.doTick()

    def _on_append(self, peer: str, message: AppendRequest) -> None:
        self._previous_index = message["previous_index"]
        request = {
            "type": "append_entries",
            "term": message["term"],
            "prevLogIdx": message["previous_index"],
            "prevLogTerm": message["previous_term"],
            "entries": message["entries"],
            "commit_index": message["commit"],
        }
        self._deliver(peer, request)

    def _on_append_reply(self, peer: str, message: AppendReply) -> None:
        accepted = message["accepted"]
        reply = {"next_node_idx": message["match"] + 1, "success": accepted, "reset": not accepted}
        self._deliver(peer, {"type": "next_node_idx", **reply})

    def heard_from(self, peer: str) -> None:
        """Record a response from `peer`, so that the leader's quorum check counts the peer as
        alive.
        """
        self._SyncObj__lastResponseTime[self._nodes[peer]] = self._clock.now()

    def follow_leader(self, peer: str, term: int) -> bool:
        """Treat a non-append message from the leader as a heartbeat.

        Return False if `term` is stale.
        """
        self._deliver(peer, {"type": "append_entries", "term": term, "commit_index": 0})
        return term == self.term

    # ---- Messages to peers

    def _from_library(self, node: _Node, message: _LibraryMessage) -> None:
        kind, peer, term = message["type"], node.id, self._SyncObj__raftCurrentTerm
        if kind == "append_entries":
            if not self._send_entries(peer, message):
                self._SyncObj__connectedNodes.discard(node)
        elif kind == "next_node_idx":
            accepted, match = message["success"], message["next_node_idx"] - 1
            if not accepted:
                match = self.retry_after(self._previous_index, match)
            reply = AppendReply(
                type="append_reply",
                term=term,
                accepted=accepted,
                previous=self._previous_index,
                match=match,
            )
            self.send(peer, reply)
        elif kind == "request_vote":
            request = VoteRequest(
                type="vote",
                term=term,
                by_transfer=self._by_transfer,
                last_term=message["last_log_term"],
                last_index=message["last_log_index"],
            )
            self.send(peer, request)
        elif kind == "response_vote":
            self.send(peer, {"type": "vote_reply", "term": term, "granted": True})
        elif kind == "timeout_now":
            self.send(peer, {"type": "timeout_now", "term": message["term"]})

    def _send_entries(self, peer: str, message: _LibraryMessage) -> bool:
        if "serialized" in message:
            self._driver.send_snapshot(peer)
            return False
        request: AppendRequest = {
            "type": "append",
            "term": message["term"],
            "previous_index": message["prevLogIdx"],
            "previous_term": message["prevLogTerm"],
            "entries": message["entries"],
            "commit": message["commit_index"],
        }
        return self.send_append(peer, request)

    # ---- Private methods that the library calls

    def _checkCommandsToApply(self) -> None:
        """Do nothing, because `append` has already emptied PySyncObj's command queue."""

    def _SyncObj__tryLogCompaction(self) -> None:
        """Do nothing: `snapshotter` compacts the log, without pickle or fork."""

    def _SyncObj__connectedToAnyone(self) -> bool:
        self._by_transfer = self.is_taking_over
        return self.may_campaign()

    def _SyncObj__sendAppendEntries(self) -> None:
        self._report_role()
        self.replicate()

    def _SyncObj__applyLogEntries(self) -> bool:
        self._report_role()
        before, counted = self._commit_before_tick, self._SyncObj__raftCommitIndex
        if self._role[0] or counted > before:
            self._SyncObj__raftCommitIndex = self.limit_commit(before, counted)
        self.before_apply()
        super()._SyncObj__applyLogEntries()
        return True  # The library then calls `replicate` if this member is the leader.

    def _SyncObj__doApplyCommand(self, command: bytes) -> Any:
        return self.execute(self._SyncObj__raftLastApplied + 1, command)

    def _SyncObj__getEntries(
        self, start: int, count: int | None = None, size_bytes: int | None = None
    ) -> list[Entry]:
        """Read a bounded part of the log. The library's version copies the whole tail."""
        entries = self._wal.entries
        offset = start - entries[0][1]
        if offset < 0:
            return []
        if size_bytes is not None:
            return _batch(entries[offset : offset + MAX_MESSAGE_ENTRIES], MAX_MESSAGE_BYTES)
        if count is None:
            # A follower checks the previous entry, and truncates its log if another one follows.
            count = 2 if self.may_truncate() else 1
        if count <= 2:
            return entries[offset : offset + count]
        # Heartbeats wait while entries are applied, and one entry can hold a thousand writes.
        count = min(count, MAX_APPLIED_PER_TICK)
        return _batch(entries[offset : offset + count], MAX_APPLIED_BYTES_PER_TICK)

    # ---- Hooks

    def send(self, peer: str, message: Message) -> None:
        """Send a message other than AppendEntries to a peer."""
        self._driver.post(peer, message)

    def send_append(self, peer: str, message: AppendRequest) -> bool:
        """Send an AppendEntries message, and return whether more may be sent to this peer now."""
        return self._driver.post(peer, message)

    def replicate(self) -> None:
        """Call `send_entries_to` for the peers that need a message now."""
        raise NotImplementedError

    def may_campaign(self) -> bool:
        """Decide whether to start an election, now that the election timer has expired."""
        return True

    def may_truncate(self) -> bool:
        """Return whether the current AppendEntries request may delete the entries after its
        prevLogIndex.
        """
        return True

    def retry_after(self, previous: int, proposed: int) -> int:
        """Return the prevLogIndex with which the leader should retry a rejected AppendEntries
        request.
        """
        return proposed

    def limit_commit(self, before: int, proposed: int) -> int:
        """Return the leader's new commit index, given the index that PySyncObj proposes."""
        return proposed

    def before_apply(self) -> None:
        """Called in each tick, after the commit index has advanced and before entries are
        applied.
        """

    def execute(self, index: int, entry: bytes) -> Any:
        """Apply a committed entry, and return its result."""
        kind = entry[:1]
        if kind == REGULAR:
            return self._driver.apply(index, entry[1:])
        if kind == CONFIGURATION:
            self._driver.configuration_applied(Configuration.unpack(entry[1:]))
        elif kind != _NO_OP:
            raise UnknownOperation(f"unknown entry type {kind!r}")
        return None

    def call_back(self, callback: Callable[..., None], *arguments: Any) -> None:
        """Report the outcome of a proposal."""
        callback(*arguments)

    def role_changed(self, was_leader: bool) -> None:
        """Called when this member becomes the leader, steps down or learns of a new leader."""

    def configuration_changed(self) -> None:
        """Called when a configuration entry is appended or truncated."""


def _batch(entries: list[Entry], limit_bytes: int) -> list[Entry]:
    size_bytes = 0
    for count, (command, _, _) in enumerate(entries, 1):
        size_bytes += len(command)
        if size_bytes >= limit_bytes:
            return entries[:count]
    return entries
