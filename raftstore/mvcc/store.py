"""The multi-version store, with a global revision, current and historical reads, and compaction."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from itertools import islice

from raftstore.errors import Compacted, FutureRevision, NegativeRevision
from raftstore.mvcc import selection
from raftstore.mvcc.compression import COMPRESSIBLE_RECORDS, MIN_VALUE_BYTES, Compressor, expanded
from raftstore.mvcc.history import History, Records
from raftstore.mvcc.key_index import KeyIndex, in_range
from raftstore.types import Event, EventType, KeyValue, Range, RangeResult

FIRST_REVISION = 1
"""The revision of an empty store. As in etcd, the first write gets revision 2."""
SCAN_KEYS = 5000
"""The keys that one step of `scan` reads: a few milliseconds of work."""
SWEEP_REVISIONS = 2000
"""The revisions that one step of a compaction processes: about 10 ms of work."""


class MvccStore:
    """The versions of all keys. Writes go through `Transaction`."""

    def __init__(self) -> None:
        self.revision = FIRST_REVISION
        self.compacted_revision = 0
        self._swept_revision = 0
        """The revision up to which compacted versions have been removed from memory."""
        self.keys = KeyIndex()
        self.history = History()
        self._compressor = Compressor()

    @property
    def size_bytes(self) -> int:
        return self.history.size_bytes

    def add(self, record: KeyValue, previous: KeyValue | None) -> None:
        """Add a new version of a key to the index, before its revision is committed.

        `previous` is the version that it replaces, which may be queued for compression.
        """
        self.keys.add(record)
        if previous is None or len(previous.value) < MIN_VALUE_BYTES:
            return
        if 0 < len(self.history.at(previous.mod_revision)) <= COMPRESSIBLE_RECORDS:
            self._compressor.add(previous, record.mod_revision)

    def commit(self, records: Records) -> None:
        """Commit records that are already in the index as the next revision."""
        self.revision += 1
        self._append(self.revision, records)

    def _append(self, revision: int, records: Records) -> None:
        self.history.append(revision, records)
        if self._compressor.end_revision():
            for record in self._compressor.compress():
                self.keys.replace(record)
                self.history.replace(record)

    def range(self, request: Range, *, committed: bool = False) -> RangeResult:
        """Read a range at the current or an earlier revision. Raises Compacted or
        FutureRevision.

        Set `committed` if the running transaction has already written. A read at an explicit
        revision then excludes those writes.
        """
        self.check_readable(request.revision)
        if not request.revision or (request.revision == self.revision and not committed):
            return self._range_now(request)
        return self._range_then(request)

    def is_long(self, request: Range) -> bool:
        """Check whether `range` would visit so many keys that `scan` should be used."""
        is_current = request.revision in (0, self.revision)
        is_cut = 0 < request.limit <= SCAN_KEYS and not selection.needs_all(request)
        if is_current and (request.count_only or is_cut):
            return False
        return self.keys.has_more_than(SCAN_KEYS, request.key, request.range_end)

    def scan(self, request: Range) -> Generator[None, None, RangeResult]:
        """Compute the result of `range` incrementally, yielding between steps so that writes can
        run.

        The result reflects the state at the first step. A read of the current revision restarts if
        that revision is compacted during the scan. Raises Compacted or FutureRevision.
        """
        needs_all = selection.needs_all(request)
        limit = None if needs_all or not request.limit else request.limit
        strips_values = request.keys_only and request.sort_target != "value"
        now, start, count = self.revision, request.key, 0
        kvs: list[KeyValue] = []
        while True:
            if not request.revision and now < self.compacted_revision:
                now, start, count, kvs = self.revision, request.key, 0, []
            revision = request.revision or now
            self.check_readable(revision)
            keys = self.keys.known(start, request.range_end, SCAN_KEYS)
            found = [kv for key in keys if (kv := self.keys.version_at(key, revision))]
            count += len(found)
            if not request.count_only:
                found = found if limit is None else found[: limit - len(kvs)]
                kvs += (
                    [kv._replace(value=b"") for kv in found]
                    if strips_values
                    else map(expanded, found)
                )
            if len(keys) < SCAN_KEYS:
                break
            start = keys[-1] + b"\0"
            has_page = request.revision and (request.count_only or len(kvs) == limit)
            if has_page and self.keys.has_more_than(
                self.revision - revision, start, request.range_end
            ):
                count += yield from self._count_then(revision, start, request.range_end)
                break
            yield
        if request.count_only:
            return RangeResult(now, [], False, count)
        rest = request._replace(keys_only=request.keys_only and not strips_values)
        return self._result(rest, kvs, count)._replace(revision=now)

    def _count_then(
        self, revision: int, key: bytes, range_end: bytes
    ) -> Generator[None, None, int]:
        """Count the keys at a recent revision, by undoing the creations and deletions since then.

        Visiting the remaining keys for every page would make a paged read take quadratic time.
        """
        count, visited = self.keys.count(key, range_end), 0
        for later in range(revision + 1, self.revision + 1):
            for record in self.history.at(later):
                if record.version < 2 and in_range(record.key, key, range_end):
                    count += -1 if record.version else 1
                if (visited := visited + 1) % SCAN_KEYS == 0:
                    yield
                    self.check_readable(revision)
        return count

    def check_readable(self, revision: int) -> None:
        if revision < 0:
            raise NegativeRevision("revision must not be negative")
        if revision > self.revision:
            raise FutureRevision(self.revision)
        if 0 < revision < self.compacted_revision:
            raise Compacted(self.compacted_revision)

    def _range_now(self, request: Range) -> RangeResult:
        count = self.keys.count(request.key, request.range_end)
        if request.count_only:
            return RangeResult(self.revision, [], False, count)
        limit = 0 if selection.needs_all(request) else request.limit
        kvs = self.keys.current(request.key, request.range_end, limit)
        return self._result(request, kvs, count)

    def _range_then(self, request: Range) -> RangeResult:
        found = self.keys.at(request.revision, request.key, request.range_end)
        cut = request.limit and not selection.needs_all(request)
        kvs = list(islice(found, request.limit)) if cut else list(found)
        count = len(kvs) + sum(1 for _ in found)
        if request.count_only:
            return RangeResult(self.revision, [], False, count)
        return self._result(request, [*map(expanded, kvs)], count)

    def _result(self, request: Range, kvs: list[KeyValue], count: int) -> RangeResult:
        more = len(kvs) < count
        if selection.needs_all(request):
            kvs = selection.select(kvs, request)
            more = bool(request.limit) and len(kvs) > request.limit
            kvs = kvs[: request.limit] if more else kvs
        if request.keys_only:
            kvs = [kv._replace(value=b"") for kv in kvs]
        return RangeResult(self.revision, kvs, more, count)

    def events(self, revision: int, wanted: Callable[[KeyValue], bool] = bool) -> list[Event]:
        """Return the events of a revision, with the previous versions that are still retained."""
        return [self._event(record) for record in self.history.at(revision) if wanted(record)]

    def _event(self, record: KeyValue) -> Event:
        previous = None
        if record.mod_revision > self.compacted_revision:
            previous = self.keys.version_at(record.key, record.mod_revision - 1)
        kind: EventType = "put" if record.version else "delete"
        return Event(kind, expanded(record), previous and expanded(previous))

    def compact(self, revision: int) -> None:
        """Make the versions that were superseded at or before `revision` unreadable.

        Removing them from memory takes seconds after many writes, which would cause an election. So
        this method runs only one step of `sweep`, and the caller runs the others.
        """
        if revision <= self.compacted_revision:
            raise Compacted(self.compacted_revision)
        if revision > self.revision:
            raise FutureRevision(self.revision)
        self.compacted_revision = revision
        self._compressor.forget_until(revision)
        self.sweep()

    @property
    def is_swept(self) -> bool:
        """Whether all compacted versions have been removed from memory."""
        return self._swept_revision == self.compacted_revision

    def sweep(self) -> None:
        """Remove the compacted versions that the next `SWEEP_REVISIONS` revisions superseded."""
        first = self._swept_revision
        last = self._swept_revision = min(self.compacted_revision, first + SWEEP_REVISIONS)
        changed = {r.key for main in range(first, last + 1) for r in self.history.at(main)}
        self.history.forget([r for key in changed for r in self.keys.compact(key, last)])

    def sweep_all(self) -> None:
        while not self.is_swept:
            self.sweep()

    def cut(self) -> Iterator[Records]:
        """Return a consistent snapshot of the retained records, grouped by revision and in
        order.
        """
        self.sweep_all()  # Otherwise members would have different snapshots and hashes.
        return self.history.cut()

    @classmethod
    def restore(
        cls, revision: int, compacted_revision: int, cut: Iterable[Sequence[KeyValue]]
    ) -> MvccStore:
        """Rebuild a store from the result of `cut`."""
        store = cls()
        for records in cut:
            for record in records:
                store.add(record, store.keys.get(record.key))
            store._append(records[0].mod_revision, tuple(records))
        store.revision, store.compacted_revision = revision, compacted_revision
        store._swept_revision = compacted_revision
        return store
