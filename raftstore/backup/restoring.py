"""Creates the data directories of a new store from a backup.

As with etcdctl, keys keep their revisions, versions and leases, users and roles are kept, lease
timers restart, and the caller names the members. Each directory gets the member's identity and the
same snapshot at the first log index, but no log. The new store has its own ID, so its members
cannot communicate with the members of the original store or of an earlier restore.
"""

from __future__ import annotations

import os
import secrets
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain
from typing import Any, NamedTuple, Protocol

from actors.seams import Disk
from raftstore.backup.file import Backup
from raftstore.mvcc.store import MvccStore
from raftstore.raft.consensus import Position
from raftstore.raft.folder import BootstrapConfig, write
from raftstore.raft.snapshot import SnapshotWriter
from raftstore.state import chunks
from raftstore.types import KeyValue

START = Position(1, 1)


class FolderInUse(Exception):
    """The target directory of a restore is not empty."""


class Restored(NamedTuple):
    """The result of a restore. Revisions before `compacted_revision` cannot be read."""

    revision: int
    compacted_revision: int


class Edit(Protocol):
    """Changes some keys of a backup during a restore, in one additional revision."""

    def reads(self, key: bytes) -> bool: ...

    def changes(self, values: Mapping[bytes, bytes]) -> Mapping[bytes, bytes | None]:
        """Return the keys to change, given the current values of the keys that `reads` selects.

        A new value of None deletes the key.
        """
        ...


def restore(
    disk: Disk,
    path: str,
    folders: Mapping[str, str],
    peers: Mapping[str, str],
    *,
    checked: bool = True,
    bump_revision: int = 0,
    edit: Edit | None = None,
) -> Restored:
    """Create every member's data directory. `folders` and `peers` are keyed by member name.

    With `checked`, a backup without a checksum is rejected. `bump_revision` is added to the
    revision and all earlier history is compacted, so that watchers that have seen later revisions
    list again.

    Raises InvalidBackup, FolderInUse or OSError. After an error, no member can start from any of
    the directories.
    """
    for folder in folders.values():
        if disk.list(folder):
            raise FolderInUse(f"{folder} is not empty")
    file = disk.open(path)
    try:
        head, pieces = _state(Backup(file, checked=checked), bump_revision, edit)
        return _write_all(disk, head, pieces, folders, peers)
    except BaseException:
        for folder in folders.values():
            for name in disk.list(folder):
                disk.remove(f"{folder}/{name}")
        raise
    finally:
        file.close()


def _write_all(
    disk: Disk,
    head: Sequence[Any],
    pieces: Iterable[Any],
    folders: Mapping[str, str],
    peers: Mapping[str, str],
) -> Restored:
    founders = {name: (address,) for name, address in peers.items()}
    bootstrap = BootstrapConfig("", founders, secrets.token_hex(8))
    writers = [_writer(disk, folder, bootstrap, head) for folder in folders.values()]
    for piece in pieces:
        for writer in writers:
            writer.add(piece)
    for writer in writers:
        writer.finish()
    for name, folder in folders.items():
        write(disk, folder, bootstrap.identity(name, 1 + secrets.randbits(62)))
        disk.sync_folder(os.path.dirname(folder))
    return Restored(*head[:2])


def _writer(
    disk: Disk, folder: str, bootstrap: BootstrapConfig, head: Sequence[Any]
) -> SnapshotWriter:
    disk.make_folder(folder)
    return SnapshotWriter(disk, folder, START, [bootstrap.configuration().pack(), head])


def _edited(backup: Backup, edit: Edit) -> list[KeyValue]:
    """Apply an edit to the backup's keys, and return the records of the resulting new revision."""
    newest = {kv.key: kv for records in backup.records() for kv in records if edit.reads(kv.key)}
    current = {key: kv for key, kv in newest.items() if kv.version}
    changes = edit.changes({key: kv.value for key, kv in current.items()})
    revision, records = backup.revision + 1, []
    for key, value in sorted(changes.items()):
        old = current.get(key, KeyValue(key, b"", revision, revision, 0))
        if value is not None:
            records.append(
                old._replace(value=value, mod_revision=revision, version=old.version + 1)
            )
        elif old.version:
            records.append(KeyValue(key, b"", 0, revision, 0))
    return records


def _state(
    backup: Backup, bump_revision: int, edit: Edit | None
) -> tuple[list[Any], Iterable[Any]]:
    """Convert a backup to a Raft snapshot: its metadata, and its records in chunks."""
    finished, scheduled = backup.compacted
    head = list(backup.head)
    records: Iterable[list[KeyValue]] = backup.records()
    if edit is not None and (edited := _edited(backup, edit)):
        records = chain(records, [edited])
        head[0] += 1
    if not bump_revision and scheduled == finished:
        return head, chunks(map(tuple, records))
    store = MvccStore.restore(head[0], finished, records)
    compact_to = head[0] if bump_revision else scheduled
    if compact_to > finished:
        store.compact(compact_to)
    head[:2] = [head[0] + bump_revision, head[0] + bump_revision if bump_revision else scheduled]
    return head, chunks(store.cut())
