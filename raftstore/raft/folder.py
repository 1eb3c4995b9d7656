"""Initializes a member's data directory with its identity and its founding configuration.

A founding member starts with a snapshot at index 1, which is identical on all founders. A member
that joins later starts at index 0 with only its identity. Its log then matches no other, so the
leader first sends it a snapshot, which contains the configuration.

The `identity` file holds the store ID, the member ID and a random incarnation. Peers reject another
incarnation, because an emptied member could contradict its votes. A joining member learns its ID
from the first handshake, and has no peer list that could be outdated.

A member that is configured with its store's ID never founds a store. It also records its committed
index next to its directory, so that it notices a shortened log or an older copy of the directory.
"""

from __future__ import annotations

import posixpath
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgpack

from actors.seams import Disk
from raftstore import identity
from raftstore.failures import CORRUPT, CorruptState
from raftstore.raft.consensus import Position
from raftstore.raft.membership import Configuration, Peer
from raftstore.raft.snapshot import SnapshotWriter
from raftstore.raft.wal import CorruptLog

_FILE, _TEMPORARY, _WAL = "identity", "identity.tmp", "wal"
_CORRUPT_MARKER = "corrupt"
_COMMITTED_SUFFIX = ".committed"
FOUNDED = Position(0, 1)
JOINED = Position(0, 0)


class Identity(NamedTuple):
    """Identifies the member that owns a data directory.

    `incarnation` is a random number that is chosen when the directory is created.
    """

    cluster: int
    member: int
    incarnation: int

    @property
    def key(self) -> str:
        """Return the member's ID in the form that configurations use."""
        return identity.format_id(self.member)


@dataclass(frozen=True)
class BootstrapConfig:
    """The configuration of a new member, which applies only while its directory is empty.

    `founders` maps member names to peer addresses. If `joins` is true, the store already exists and
    its members assign this member's ID. If `assigned` is a (cluster ID, member ID) pair, a
    directory that belongs to a different member is moved aside. If `store_id` is set, the directory
    must exist and belong to that store, unless `assigned` names a new member of that store.
    """

    name: str
    founders: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    token: str = ""
    joins: bool = False
    assigned: tuple[int, int] | None = None
    store_id: int | None = None

    def _founder_ids(self) -> dict[str, int]:
        return {
            name: identity.founder_id(addresses, self.token)
            for name, addresses in self.founders.items()
        }

    def identity(self, name: str, incarnation: int) -> Identity:
        """Return the identity of a founding member."""
        ids = self._founder_ids()
        return Identity(identity.cluster_id(ids.values()), ids[name], incarnation)

    def configuration(self) -> Configuration:
        """Return the initial configuration, which has the founders with their names."""
        ids = self._founder_ids()
        return Configuration.of(
            {identity.format_id(ids[n]): Peer(tuple(a), n) for n, a in self.founders.items()}
        )


def read(disk: Disk, folder: str) -> Identity | None:
    """Return a directory's identity, or None if it has none yet. Raises CorruptLog."""
    path = f"{folder}/{_FILE}"
    if not disk.exists(path):
        return None
    fields = _read_sealed(disk, path)
    if fields is None or len(fields) != len(Identity._fields):
        raise CorruptLog(f"{path}: damaged, so the directory's owner is unknown")
    return Identity(*fields)


def has_identity(disk: Disk, folder: str) -> bool:
    return disk.exists(f"{folder}/{_FILE}")


def _seal(numbers: Sequence[int]) -> bytes:
    fields = msgpack.packb(list(numbers))
    return bytes(msgpack.packb([zlib.crc32(fields), fields]))


def _read_sealed(disk: Disk, path: str) -> list[int] | None:
    """Return the numbers in a file that `_seal` has encoded, or None if the file is damaged."""
    file = disk.open(path)
    data = file.read_at(0, file.size())
    file.close()
    try:
        crc, fields = msgpack.unpackb(data)
        return list(msgpack.unpackb(fields)) if zlib.crc32(fields) == crc else None
    except (ValueError, TypeError, msgpack.exceptions.UnpackException):
        return None


def write(disk: Disk, folder: str, found: Identity) -> None:
    """Write a directory's identity durably."""
    file = disk.open(f"{folder}/{_TEMPORARY}", create=True)
    file.truncate(0)
    file.write_at(0, _seal(found))
    file.sync()
    file.close()
    disk.rename(f"{folder}/{_TEMPORARY}", f"{folder}/{_FILE}")
    disk.sync_folder(folder)


def record_committed(disk: Disk, folder: str, owner: Identity, index: int) -> None:
    """Record the index of a committed and durable entry. Losing this record is harmless."""
    file = disk.open(folder + _COMMITTED_SUFFIX, create=True)
    try:
        data = _seal([owner.cluster, owner.member, index])
        file.write_at(0, data)
        file.truncate(len(data))
    finally:
        file.close()


def check_complete(disk: Disk, folder: str, last_index: int) -> int:
    """Return the index of `record_committed`, or 0. Raises CorruptLog if the log ends before it."""
    path = folder + _COMMITTED_SUFFIX
    record = _read_sealed(disk, path) if disk.exists(path) else None
    owner = read(disk, folder)
    if record is None or owner is None or record[:-1] != [owner.cluster, owner.member]:
        return 0
    index = record[-1]
    if index > last_index:
        raise CorruptLog(
            f"{folder}/{_WAL}: the log ends at entry {last_index}, but had reached entry {index} "
            f"(if you have put back an older copy of every member on purpose, delete {path})"
        )
    return index


def mark_corrupt(disk: Disk, folder: str) -> None:
    """Keep the member from starting again, because its snapshot may contain the wrong state."""
    file = disk.open(f"{folder}/{_CORRUPT_MARKER}", create=True)
    file.sync()
    file.close()
    disk.sync_folder(folder)


def check_not_corrupt(disk: Disk, folder: str) -> None:
    """Raise CorruptState if `mark_corrupt` has marked the directory."""
    if disk.exists(path := f"{folder}/{_CORRUPT_MARKER}"):
        raise CorruptState(f"{CORRUPT} {path} records that the state differed from the majority's")


def begin(
    disk: Disk, folder: str, bootstrap: BootstrapConfig, head: Any, incarnation: int
) -> Identity | None:
    """Open or initialize a data directory, and return its identity. Raises CorruptLog.

    Returns None if the existing members must assign the identity. `head` is the snapshot head of
    the empty state, and `incarnation` is used if the directory is new.
    """
    store_id, assigned = bootstrap.store_id, bootstrap.assigned
    # An assignment for another store is left over from before a recovery.
    if store_id is not None and (assigned is None or assigned[0] != store_id):
        found = _require(disk, folder, store_id)
        _make_log_folder(disk, folder)
        return found
    _make_log_folder(disk, folder)
    if assigned is not None:
        return _assign(disk, folder, *assigned, incarnation)
    existing = read(disk, folder)
    if existing is not None or bootstrap.joins:
        return existing
    return _found(disk, folder, bootstrap, head, incarnation)


def _make_log_folder(disk: Disk, folder: str) -> None:
    disk.make_folder(f"{folder}/{_WAL}")
    disk.sync_folder(folder)
    disk.sync_folder(posixpath.dirname(folder) or ".")


def _require(disk: Disk, folder: str, store_id: int) -> Identity:
    owner = read(disk, folder)
    if owner is None:
        raise CorruptLog(f"{folder} is missing or has no identity file")
    if owner.cluster != store_id:
        actual, expected = map(identity.format_id, (owner.cluster, store_id))
        raise CorruptLog(f"{folder} belongs to store {actual}, not {expected}")
    return owner


def _found(
    disk: Disk, folder: str, bootstrap: BootstrapConfig, head: Any, incarnation: int
) -> Identity:
    """Initialize the data directory of a founding member.

    The identity file is written last, so its presence shows that initialization has finished.
    """
    if bootstrap.name not in bootstrap.founders:
        founders = ", ".join(bootstrap.founders) or "none"
        raise ValueError(
            f"{bootstrap.name} is not a founding member ({founders}), and its data directory is "
            "empty; set `state: existing` to join an existing store"
        )
    _refuse_older(disk, folder)
    snapshot = [bootstrap.configuration().pack(), head]
    SnapshotWriter(disk, folder, FOUNDED, snapshot).finish()
    founded = bootstrap.identity(bootstrap.name, incarnation)
    write(disk, folder, founded)
    return founded


def _refuse_older(disk: Disk, folder: str) -> None:
    if disk.list(f"{folder}/{_WAL}"):
        raise CorruptLog(f"{folder}: the directory has a log, but its identity file is missing")


def _assign(disk: Disk, folder: str, cluster: int, member: int, incarnation: int) -> Identity:
    try:
        found = read(disk, folder)
    except CorruptLog:
        found = None
    if found is not None and (found.cluster, found.member) == (cluster, member):
        return found
    set_aside(disk, folder, "unknown" if found is None else found.key)
    assigned = Identity(cluster, member, incarnation)
    write(disk, folder, assigned)
    return assigned


def set_aside(disk: Disk, folder: str, label: str) -> str | None:
    """Move a data directory's content to a sibling directory, moving the identity file last.

    Returns the path of the sibling directory if anything was moved.
    """
    aside = f"{folder}.replaced-{label}"
    moved = False
    for part in (f"/{_WAL}", ""):
        names = [name for name in disk.list(folder + part) if name not in (_WAL, _FILE)]
        names += [_FILE] if not part and disk.exists(f"{folder}/{_FILE}") else []
        for name in names:
            disk.make_folder(aside + part)
            disk.rename(f"{folder}{part}/{name}", f"{aside}{part}/{name}")
            moved = True
        if names:
            disk.sync_folder(aside + part)
            disk.sync_folder(folder + part)
    return aside if moved else None
