"""The backup file: a bbolt database with etcd's buckets, followed by its SHA-256.

As in etcdctl, a file has a checksum if its size is 32 modulo 512. A database that was copied out of
etcd's data directory has none.
"""

from __future__ import annotations

import hashlib
from collections.abc import AsyncIterator, Iterator, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from actors.seams.disk import File
from raftstore import wire
from raftstore.backup import records
from raftstore.backup.records import InvalidBackup, Item
from raftstore.bolt.pages import DamagedFile
from raftstore.bolt.reader import BoltFile
from raftstore.bolt.writer import BoltWriter
from raftstore.types import KeyValue

READ_BYTES = 256 << 10
_DIGEST_BYTES = 32
_SECTOR_BYTES = 512
_ORIGIN = b"raykube"
"""The bucket of the `Origin`. etcd and older releases ignore it."""


class Origin(NamedTuple):
    """The store that a backup was taken from, and whether a quorum confirmed its revision."""

    store_id: str
    has_quorum: bool


async def write(file: File, pieces: AsyncIterator[Any], origin: Origin | None = None) -> int:
    """Write a member's export (see `MemberClient.export`) as a database into an empty file.

    Returns the size in bytes. The file is not synced and has no checksum yet.
    """
    bolt = BoltWriter(file)
    keys = bolt.bucket(records.KEYS)
    buckets = records.buckets(await anext(pieces))
    if origin is not None:
        quorum = bytes([origin.has_quorum])
        buckets[_ORIGIN] = [(b"quorum", quorum), (b"store", origin.store_id.encode())]
    for name, items in buckets.items():
        bucket = bolt.bucket(name)
        for key, value in items:
            bucket.add(key, value)
    async for chunk in pieces:
        for of_revision in chunk:
            for key, value in records.key_items(wire.key_values(of_revision)):
                keys.add(key, value)
    return bolt.finish()


def parts(file: File, size_bytes: int) -> Iterator[bytes]:
    """Yield the first `size_bytes` bytes of the file in chunks."""
    for offset in range(0, size_bytes, READ_BYTES):
        yield file.read_at(offset, min(READ_BYTES, size_bytes - offset))


def seal(file: File, size_bytes: int) -> None:
    """Append the SHA-256 checksum of the first `size_bytes` bytes to the file."""
    file.write_at(size_bytes, _digest(file, size_bytes))


class Backup:
    """A backup file that is open for reading.

    The constructor and all reads can raise InvalidBackup.
    """

    def __init__(self, file: File, *, checked: bool = True) -> None:
        """Open a backup. If `checked` is true, reject a file without a valid checksum."""
        size_bytes = file.size()
        sealed = size_bytes % _SECTOR_BYTES == _DIGEST_BYTES
        if not sealed and checked:
            raise InvalidBackup("the file has no checksum; it is incomplete or is not a backup")
        if sealed and checked and not _is_intact(file, size_bytes - _DIGEST_BYTES):
            raise InvalidBackup("the file is damaged: its checksum does not match")
        try:
            self._bolt = BoltFile(file)
        except DamagedFile as error:
            raise InvalidBackup(str(error)) from error
        if records.KEYS not in self._bolt.buckets():
            raise InvalidBackup("the file has no keys bucket, so it is not an etcd database")

    @cached_property
    def compacted(self) -> tuple[int, int]:
        """Return the revisions of the last finished and the last scheduled compaction."""
        return records.compacted(dict(self._items(records.META)))

    @cached_property
    def origin(self) -> Origin | None:
        """Return None for a backup that etcdctl or an older release has saved."""
        items = dict(self._items(_ORIGIN))
        if b"store" not in items:
            return None
        return Origin(items[b"store"].decode(errors="replace"), items.get(b"quorum") == b"\x01")

    @cached_property
    def revision(self) -> int:
        try:
            last = self._bolt.last(records.KEYS)
        except DamagedFile as error:
            raise InvalidBackup(str(error)) from error
        return max(1, self.compacted[1], records.revision_of(last[0]) if last else 0)

    @cached_property
    def head(self) -> Sequence[Any]:
        """Return the backup's revisions, leases, users and alarms, in the format of
        `Machine.dump`.
        """
        return [
            self.revision,
            self.compacted[0],
            records.leases(self._items(records.LEASES)),
            [],
            records.auth(
                dict(self._items(records.AUTH)),
                self._items(records.USERS),
                self._items(records.ROLES),
            ),
            records.alarms(self._items(records.ALARMS)),
        ]

    def records(self) -> Iterator[list[KeyValue]]:
        """Yield the records of each revision."""
        return records.revisions(self._items(records.KEYS))

    def _items(self, bucket: bytes) -> Iterator[Item]:
        try:
            yield from self._bolt.items(bucket)
        except DamagedFile as error:
            raise InvalidBackup(str(error)) from error


def _is_intact(file: File, size_bytes: int) -> bool:
    return file.read_at(size_bytes, _DIGEST_BYTES) == _digest(file, size_bytes)


def _digest(file: File, size_bytes: int) -> bytes:
    digest = hashlib.sha256()
    for part in parts(file, size_bytes):
        digest.update(part)
    return digest.digest()
