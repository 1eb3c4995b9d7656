"""Applies membership changes one at a time, and maintains the links to the members."""

from __future__ import annotations

import contextlib
import logging
from collections import deque
from collections.abc import Callable

from raftstore.errors import (
    LearnerNotReady,
    NotEnoughStarted,
    StoreError,
    Unavailable,
    UnhealthyCluster,
)
from raftstore.raft.core import Raft
from raftstore.raft.interface import Callback, Outcome
from raftstore.raft.membership import Configuration
from raftstore.raft.transport import PeerTransport

MAX_WAITING = 64
Change = Callable[[Configuration], Configuration]
_logger = logging.getLogger(__name__)


class MembershipManager:
    """Serializes membership changes.

    The other methods only record pending work, which `turn` performs after each Raft tick.
    """

    def __init__(self, transport: PeerTransport, key: str) -> None:
        self._transport, self._key = transport, key
        self._waiting: deque[tuple[Change, Callback]] = deque()
        self._unpublished = True
        self._relink = True
        self._joining: list[str] = []
        self.is_removed = False
        """Whether this member's removal is committed."""

    def change(self, change: Change, callback: Callback) -> None:
        """Queue a change. If it is rejected, the callback receives the error.

        Raises Unavailable if too many changes are queued.
        """
        if len(self._waiting) >= MAX_WAITING:
            raise Unavailable("too many membership changes are queued")
        self._waiting.append((change, callback))

    def abandon(self) -> None:
        """Reject all queued changes, because this member is not the leader."""
        waiting, self._waiting = self._waiting, deque()
        for _, callback in waiting:
            callback(Outcome.REFUSED, None)

    def changed(self) -> None:
        """Record that the membership has changed, so that the peer connections are updated next."""
        self._relink = True

    def applied(self, configuration: Configuration) -> None:
        """Record that a membership configuration was committed, and whether it removes this
        member.
        """
        self.is_removed = self._key in configuration.removed
        self._relink = self._unpublished = True

    def introduced(self) -> None:
        """Record that a peer has announced its name and addresses, or that the leader has
        changed.
        """
        self._unpublished = True

    def turn(self, raft: Raft) -> None:
        while self._waiting and raft.can_change:
            change, callback = self._waiting.popleft()
            try:
                raft.change_members(change, callback)
            except StoreError as error:
                if isinstance(error, UnhealthyCluster) and raft.awaits_first_replies:
                    self._waiting.appendleft((change, callback))
                    break
                callback(Outcome.REFUSED, error)
        if self._unpublished and raft.can_change:
            self._publish(raft)
        if self._joining and raft.can_change:
            self._admit(raft)
        if self._relink:
            self._follow(raft)

    def _publish(self, raft: Raft) -> None:
        """Replicate the names and client addresses that members have announced, if any have
        changed.
        """
        self._unpublished = False
        told = {**self._transport.known, self._key: self._transport.me}
        published = raft.configuration.publishing(
            told, may_move=bool(self._transport.current_peers)
        )
        if published != raft.configuration:
            try:
                raft.change_members(lambda _: published, lambda outcome, result: None)
            except StoreError as error:
                _logger.warning("postponing the update of members' names and addresses: %s", error)

    def _admit(self, raft: Raft) -> None:
        """Promote a member that was added as a voter, once it has caught up."""
        started = (key for key in self._joining if key in self._transport.known)
        key = next(started, None)
        if key is not None:
            admitted = raft.configuration.admitting(key)
            with contextlib.suppress(LearnerNotReady, NotEnoughStarted, UnhealthyCluster):
                raft.change_members(lambda _: admitted, lambda outcome, result: None)

    def _follow(self, raft: Raft) -> None:
        """Update the peer links after a configuration change.

        New members are connected immediately. Removed members are disconnected once their removal
        is committed.
        """
        self._relink = False
        self._joining = raft.configuration.joining
        committed = raft.configuration_at(raft.applied_index)
        members = {**committed.members, **raft.members}
        self._transport.follow(members, committed.removed)
