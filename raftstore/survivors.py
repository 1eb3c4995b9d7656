"""Reads the data of members that have no quorum, for backups and for recovery.

A member does not record which entries are committed. After a restart without a leader, it therefore
serves only its last snapshot, and all later writes are in its log. This module applies the whole
log, including the last entries, whose clients may never have received a response.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from typing import Any

from actors.seams import Disk
from raftstore.endpoint import MemberClient
from raftstore.errors import StoreError
from raftstore.failures import CorruptState
from raftstore.identity import format_id
from raftstore.raft import folder, snapshot
from raftstore.raft.configurations import Configurations
from raftstore.raft.consensus import Entry, Position, is_quorum
from raftstore.raft.engine import REGULAR
from raftstore.raft.membership import Configuration
from raftstore.raft.snapshot import CorruptSnapshot, Snapshot
from raftstore.raft.wal import CorruptLog, Wal
from raftstore.state import ReplicatedState

_DAMAGE = CorruptLog, CorruptSnapshot, CorruptState, OSError


class UnusableCopy(StoreError):
    """The members' data cannot be read, or belongs to several stores."""


@dataclass(frozen=True)
class Copy:
    """Describes one member's copy of the data. IDs are in hex, and are empty if unknown."""

    store_id: str = ""
    member_id: str = ""
    position: Position = folder.JOINED
    """The last log entry. For a damaged copy, this is a lower bound."""
    voters: tuple[str, ...] = ()
    damage: str = ""

    def problem(self, store_id: str) -> str:
        """Return why this is not a usable copy of the given store, or an empty string."""
        if self.damage or self.store_id == store_id:
            return self.damage
        return f"its data belongs to store {self.store_id}, not {store_id}"


# ---- decisions


def best(copies: Mapping[str, Copy], store_id: str) -> str | None:
    """Return the name of the usable copy that has every committed write of the other copies."""
    usable = [name for name, copy in copies.items() if not copy.problem(store_id)]
    return max(usable, key=lambda name: copies[name].position, default=None)


def can_elect(copies: Mapping[str, Copy], store_id: str) -> bool:
    """Return whether the usable copies are a majority of the store's voters."""
    name = best(copies, store_id)
    members = [copy.member_id for copy in copies.values() if not copy.problem(store_id)]
    return name is not None and is_quorum(members, copies[name].voters)


def common_store_id(copies: Mapping[str, Copy]) -> str:
    """Return the ID of the only store that has data, or "" for none. Raises UnusableCopy.

    A majority is no evidence: emptied members of older releases founded a store of their own.
    """
    known = {name: copy for name, copy in copies.items() if copy.store_id}
    used = {name: copy for name, copy in known.items() if _may_have_data(copy)} or known
    store_ids = {copy.store_id for copy in used.values()}
    if len(store_ids) > 1:
        owners = ", ".join(
            f"{name} has {copy.position.index} entries of {copy.store_id}"
            for name, copy in used.items()
        )
        raise UnusableCopy(f"the members belong to different stores: {owners}")
    return next(iter(store_ids), "")


def _may_have_data(copy: Copy) -> bool:
    return bool(copy.damage) or copy.position > folder.FOUNDED


def reason_to_keep(copy: Copy, store_id: str, commit_index: int) -> str:
    """Return why a copy may have data that the running store lacks, or an empty string."""
    if copy.store_id not in ("", store_id):
        return f"it has the data of another store, {copy.store_id}" if _may_have_data(copy) else ""
    if copy.position.index > commit_index:
        return f"its log reaches entry {copy.position.index}, and the store's only {commit_index}"
    return ""


def problems(copies: Mapping[str, Copy], store_id: str) -> list[str]:
    """Return a line for each unusable copy."""
    reasons = {name: copy.problem(store_id) for name, copy in copies.items()}
    return [f"{name}: {reason}" for name, reason in reasons.items() if reason]


# ---- data directories, which are never modified


def identify_directory(disk: Disk, directory: str) -> Copy:
    """Read only the IDs of a data directory."""
    try:
        identity = folder.read(disk, directory)
    except _DAMAGE as error:
        return Copy(damage=str(error))
    if identity is None:
        return Copy(damage=f"{directory} is missing or has no identity file")
    return Copy(format_id(identity.cluster), identity.key)


def inspect_directory(disk: Disk, directory: str) -> Copy:
    """Read and verify a whole data directory."""
    copy = identify_directory(disk, directory)
    try:
        copy = replace(copy, position=Position(0, snapshot.newest_index(disk, directory)))
        base, entries = _load(disk, directory)
        last = Position(entries[-1][2], entries[-1][1]) if entries else base.position
        initial = Configuration.unpack(base.head[0])
        voters = Configurations(base.position.index, initial, entries).current.voters
        copy = replace(copy, position=last, voters=tuple(voters))
        folder.check_not_corrupt(disk, directory)
        folder.check_complete(disk, directory, last.index)
    except _DAMAGE as error:
        return replace(copy, damage=copy.damage or str(error))
    return copy


def export_directory(disk: Disk, directory: str) -> Iterator[Any]:
    """Return a directory's state, in the form of `MemberClient.export`. Raises UnusableCopy."""
    try:
        base, entries = _load(disk, directory)
    except _DAMAGE as error:
        raise UnusableCopy(str(error)) from error
    return _replay(base.head[1], base.chunks, entries)


def _load(disk: Disk, directory: str) -> tuple[Snapshot, list[Entry]]:
    """Return the newest snapshot and the entries that follow it."""
    path = snapshot.newest(disk, directory)
    if path is None:
        raise CorruptSnapshot(f"{directory} has no snapshot")
    base = snapshot.load(disk, path)
    wal = Wal.read(disk, f"{directory}/wal")
    if not wal.continues(base.position):
        return base, []
    return base, wal.slice(base.position.index + 1, wal.last_index + 1)


# ---- running members


async def inspect_member(member: MemberClient) -> Copy:
    try:
        store_id, member_id, position, voters = await member.describe_log()
    except StoreError as error:
        return Copy(damage=str(error))
    damage = "" if voters else "it has not received the store's data yet"
    return Copy(store_id, member_id, Position(*position), tuple(voters), damage)


async def export_member(member: MemberClient) -> AsyncIterator[Any]:
    """Yield a member's state after its whole log. Raises StoreError."""
    (head, count), *pieces = [piece async for piece in member.export(with_log=True)]
    for piece in await asyncio.to_thread(_replay, head, pieces[count:], pieces[:count]):
        yield piece
        await asyncio.sleep(0)  # A gateway shares its event loop with the member.


def _replay(head: Any, chunks: Iterable[Any], entries: Sequence[Entry]) -> Iterator[Any]:
    state = ReplicatedState()
    state.restore(head, chunks)
    for command, index, _ in entries:
        if command.startswith(REGULAR):
            try:
                state.apply(index, command.removeprefix(REGULAR))
            except Exception as error:
                raise UnusableCopy(f"cannot apply entry {index}: {error!r}") from error
    head, chunks = state.cut()
    return chain((head,), chunks)
