"""All retained records in order of revision, for snapshots and for watches that catch up."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from raftstore.mvcc.compression import COMPRESSIBLE_RECORDS, expanded
from raftstore.types import KeyValue

Records = tuple[KeyValue, ...]


class History:
    """The retained records, indexed by main revision.

    Each revision is a tuple in which a record's position is its sub-revision. The tuples are
    immutable, so a shallow copy of the index is a consistent snapshot.
    """

    def __init__(self) -> None:
        self._by_revision: dict[int, Records] = {}
        self.size_bytes = 0

    def append(self, revision: int, records: Records) -> None:
        self._by_revision[revision] = records
        for record in records:
            self.size_bytes += record_size_bytes(record)

    def at(self, revision: int) -> Records:
        return self._by_revision.get(revision, ())

    def replace(self, record: KeyValue) -> None:
        """Replace a stored record with an equivalent record, such as its compressed form."""
        key, version, revision = record.key, record.version, record.mod_revision
        records = self._by_revision[revision]
        if len(records) == 1:
            self._by_revision[revision] = (record,)
            return
        self._by_revision[revision] = tuple(
            [record if r.key == key and r.version == version else r for r in records]
        )

    def forget(self, records: Sequence[KeyValue]) -> None:
        """Remove these key versions from the revision history."""
        self.size_bytes -= sum(map(record_size_bytes, records))
        forgotten = set(map(id, records))
        for revision in {record.mod_revision for record in records}:
            kept = tuple([r for r in self._by_revision[revision] if id(r) not in forgotten])
            if kept:
                self._by_revision[revision] = kept
            else:
                del self._by_revision[revision]

    def cut(self) -> Iterator[Records]:
        """Return all current records in order. Later changes do not affect the iterator."""
        return _drain(self.stored())

    def stored(self) -> list[Records]:
        """Return all current records in order, without decompressing their values."""
        return list(self._by_revision.values())


def _drain(revisions: list[Records]) -> Iterator[Records]:
    """Expand and release the revisions in order. Freeing all at the end would pause the member."""
    revisions.reverse()
    while revisions:
        records = revisions.pop()
        yield records if len(records) > COMPRESSIBLE_RECORDS else tuple(map(expanded, records))


def record_size_bytes(record: KeyValue) -> int:
    """Estimate a record's uncompressed size: its key and value, plus a constant overhead."""
    return len(record.key) + len(record.value) + 200
