"""Membership configurations, and the rules for changing them safely (Ongaro's thesis, ch. 4).

A member's ID is permanently tied to one data directory. Names, addresses and URLs may change, but
the ID of a removed member is never reused. This module does no I/O.

A member's ID hashes its addresses with the cluster token or, for an added member, with the store's
ID and a random number from the caller, which makes a retry idempotent. Addresses are stored without
a URL scheme, and the leader replicates the metadata from handshakes. Unknown members may connect,
because a member that was down may not know the leader.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import msgpack

from raftstore.errors import (
    LearnerNotReady,
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    NotEnoughStarted,
    PeerAddressExists,
    TooManyLearners,
    UnhealthyCluster,
)
from raftstore.failures import Reason
from raftstore.raft import consensus

MAX_LEARNERS = 1
MAX_REMOVED = 1000
"""How many removed IDs are remembered. Older ones are still refused, but without a reason."""


class MemberRemoved(Exception):
    """This member was removed from the store, so its data directory can no longer be used."""

    failure_reason = Reason.REMOVED


class FolderLost(Exception):
    """The member's data directory is not the one that its peers know, so its votes and log are
    lost.
    """

    failure_reason = Reason.DATA_DAMAGED


@dataclass(frozen=True)
class Peer:
    """The description of a member that its peers hold.

    `name` is empty until the member first starts.
    """

    peer_addresses: tuple[str, ...]
    name: str = ""
    client_addresses: tuple[str, ...] = ()
    client_urls: tuple[str, ...] = ()
    """The URLs at which the member serves etcd's protocol, if any."""
    incarnation: int = 0
    """The incarnation of the member's directory; 0 if unknown. A change means that it was lost."""
    joining: bool = False
    """Whether the member was added as a voter, and is a learner until it has caught up."""

    @property
    def is_started(self) -> bool:
        return bool(self.name)

    def pack(self) -> list[Any]:
        addresses = self.peer_addresses, self.name, self.client_addresses, self.client_urls
        return [*addresses, self.incarnation, self.joining]

    @classmethod
    def unpack(cls, fields: Sequence[Any]) -> Peer:
        peers, name, clients, urls, *others = fields
        return cls(tuple(peers), name, tuple(clients), tuple(urls), *others)


@dataclass(frozen=True)
class Configuration:
    """The members by ID. Voters form quorums, and learners only receive the log.

    A member that is added as a voter remains a learner until it has caught up. As a result, a
    member that is slow to start, or never starts, does not weaken the quorum (Ongaro's thesis,
    section 4.2.1).
    """

    voters: Mapping[str, Peer]
    learners: Mapping[str, Peer]
    removed: tuple[str, ...] = ()

    @classmethod
    def of(cls, voters: Mapping[str, Peer]) -> Configuration:
        return cls(dict(sorted(voters.items())), {})

    @classmethod
    def unpack(cls, data: bytes) -> Configuration:
        voters, learners, removed = msgpack.unpackb(data)
        return cls(_unpacked(voters), _unpacked(learners), tuple(removed))

    def pack(self) -> bytes:
        voters, learners = (
            {member: peer.pack() for member, peer in group.items()}
            for group in (self.voters, self.learners)
        )
        packed: bytes = msgpack.packb([voters, learners, self.removed])
        return packed

    @property
    def members(self) -> dict[str, Peer]:
        return {**self.voters, **self.learners}

    def name_of(self, member: str) -> str:
        """Return a member's name for messages, or its ID if it has no name yet."""
        peer = self.members.get(member)
        return peer.name if peer is not None and peer.name else member

    # ---- changes: each differs by at most one voter, so that quorums of both always overlap

    @property
    def joining(self) -> list[str]:
        """Return the learners that become voters once they have caught up."""
        return [member for member, peer in self.learners.items() if peer.joining]

    def adding(self, member: str, peer: Peer, *, learner: bool = True) -> Configuration:
        """Add a member. Raises MemberExists, PeerAddressExists or TooManyLearners."""
        if member in self.members or member in self.removed:
            raise MemberExists(f"a member with the ID {member} exists or was removed")
        self._check_addresses(member, peer.peer_addresses)
        if learner and len(self.learners) - len(self.joining) >= MAX_LEARNERS:
            raise TooManyLearners("promote or remove the existing learner first")
        added = replace(peer, joining=not learner)
        return replace(self, learners={**self.learners, member: added})

    def promoting(self, member: str) -> Configuration:
        """Promote a learner. Raises MemberNotFound or MemberNotLearner."""
        self._check_known(member)
        if member in self.voters or member in self.joining:
            raise MemberNotLearner(f"{self.name_of(member)} is already a voter")
        return self.admitting(member)

    def admitting(self, member: str) -> Configuration:
        """Turn a learner or a joining member into a voter."""
        voter = replace(self.learners[member], joining=False)
        voters = dict(sorted({**self.voters, member: voter}.items()))
        return replace(self, voters=voters, learners=_without(self.learners, member))

    def removing(self, member: str) -> Configuration:
        """Remove a member. Raises MemberNotFound, or NotEnoughStarted for the last voter."""
        self._check_known(member)
        if [*self.voters] == [member]:
            raise NotEnoughStarted("the last voting member cannot be removed")
        removed = (*self.removed, member)[-MAX_REMOVED:]
        return Configuration(
            _without(self.voters, member), _without(self.learners, member), removed
        )

    def moving(self, member: str, peer_addresses: Sequence[str]) -> Configuration:
        """Change a member's peer addresses. Raises MemberNotFound or PeerAddressExists."""
        self._check_known(member)
        self._check_addresses(member, peer_addresses)
        moved = replace(self.members[member], peer_addresses=tuple(peer_addresses))
        return self._with(member, moved)

    def publishing(self, told: Mapping[str, Peer], *, may_move: bool = False) -> Configuration:
        """Return a configuration with the names and client addresses that members have
        announced.

        Peer addresses change only with `may_move`.
        """
        after = self
        for member, peer in told.items():
            known = self.members.get(member)
            if known is not None:
                at = (peer if may_move else known).peer_addresses
                after = after._with(member, replace(peer, peer_addresses=at, joining=known.joining))
        return after

    def _with(self, member: str, peer: Peer) -> Configuration:
        if member in self.voters:
            return replace(self, voters={**self.voters, member: peer})
        return replace(self, learners={**self.learners, member: peer})

    def _check_known(self, member: str) -> None:
        if member not in self.members:
            raise MemberNotFound(f"no member has the ID {member}")

    def _check_addresses(self, member: str, addresses: Collection[str]) -> None:
        for other, peer in self.members.items():
            if other != member and set(peer.peer_addresses) & set(addresses):
                raise PeerAddressExists(
                    f"{self.name_of(other)} already uses {', '.join(peer.peer_addresses)}"
                )


def check_change(
    before: Configuration,
    after: Configuration,
    alive: Collection[str],
    matches: Mapping[str, int],
    commit_index: int,
) -> None:
    """Reject a change that could break the quorum, like etcd's `strict-reconfig-check`.

    `alive` are the members that responded recently, and `matches` are their replicated indexes. A
    member can be added only if all voters are alive, except for the second voter of a one-member
    store. Raises UnhealthyCluster, NotEnoughStarted or LearnerNotReady.
    """
    for member in set(after.voters) - set(before.voters):
        _check_ready(after.name_of(member), matches.get(member, 0), commit_index)
    added = set(after.members) - set(before.members)
    if added:
        _check_addition(before, alive, voter=bool(added & set(after.joining)))
    elif set(after.voters) != set(before.voters):
        _check_quorum(after, alive)


def _check_addition(before: Configuration, alive: Collection[str], *, voter: bool) -> None:
    voting = [*before.voters, *before.joining]
    started = sum(before.members[member].is_started for member in voting)
    if voter and len(voting) > 1 and started < consensus.quorum(len(voting) + 1):
        raise NotEnoughStarted(f"only {started} of the {len(voting)} voters have started")
    silent = [before.name_of(member) for member in voting if member not in alive]
    if silent:
        raise UnhealthyCluster(f"{', '.join(silent)} does not respond: start or remove it first")


def _check_quorum(after: Configuration, alive: Collection[str]) -> None:
    started = sum(peer.is_started for peer in after.voters.values())
    if started < consensus.quorum(len(after.voters)):
        raise NotEnoughStarted(f"only {started} of {len(after.voters)} voters have started")
    if not consensus.is_quorum(alive, [*after.voters]):
        raise UnhealthyCluster(
            f"only {len(set(alive) & set(after.voters))} of the {len(after.voters)} resulting "
            "voters respond: start the others first"
        )


def _check_ready(name: str, match_index: int, commit_index: int) -> None:
    """Raise LearnerNotReady unless a learner has 90 % of the committed entries, as in etcd."""
    if match_index * 10 < commit_index * 9:
        raise LearnerNotReady(f"{name} has replicated only {match_index} of {commit_index} entries")


def _without(members: Mapping[str, Peer], member: str) -> dict[str, Peer]:
    return {other: peer for other, peer in members.items() if other != member}


def _unpacked(packed: Mapping[str, Sequence[Any]]) -> dict[str, Peer]:
    return {member: Peer.unpack(fields) for member, fields in packed.items()}
