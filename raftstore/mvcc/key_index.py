"""The index of keys, with the current version and the history of each key.

A key's history is the list of its records in order of revision. A deletion is a record of version
0, and the next put starts again at version 1. Transactions change a key at most once per revision,
so a revision identifies a record. The value of a superseded record may be compressed: see
`compression.expanded`.
"""

from __future__ import annotations

import heapq
from bisect import bisect_right
from collections.abc import Iterator
from itertools import islice
from operator import attrgetter

from sortedcontainers import SortedList

from raftstore.types import ALL_FROM, KeyValue

_REVISION = attrgetter("mod_revision")


def in_range(key: bytes, start: bytes, range_end: bytes) -> bool:
    """Return whether `key` lies in the range given by `start` and `range_end`."""
    if not range_end:
        return key == start
    return start <= key and (range_end == ALL_FROM or key < range_end)


class KeyIndex:
    """A sorted index of keys, with the current version (`live`) and the retained versions of
    each.
    """

    def __init__(self) -> None:
        self._live: dict[bytes, KeyValue] = {}
        self._histories: dict[bytes, list[KeyValue]] = {}
        """Most keys have only their current version, and no entry here."""
        self._live_keys = SortedList()
        self._deleted_keys = SortedList()
        """The keys whose history has a deletion as its last record."""

    def get(self, key: bytes) -> KeyValue | None:
        """Return the current version of `key`, or None."""
        return self._live.get(key)

    def live(self) -> list[KeyValue]:
        """Return the current version of every key, unsorted because that is much faster."""
        return list(self._live.values())

    def add(self, record: KeyValue) -> None:
        """Append a record, which must be newer than all others of its key."""
        key = record.key
        previous, history = self._live.get(key), self._histories.get(key)
        if history:
            history.append(record)
        elif previous:
            self._histories[key] = [previous, record]
        elif not record.version:  # A snapshot can have a deletion whose put was compacted.
            self._histories[key] = [record]
            self._deleted_keys.add(key)
        if record.version:
            self._live[key] = record
            if not previous:
                self._live_keys.add(key)
                if history:
                    self._deleted_keys.remove(key)
        elif previous:
            del self._live[key]
            self._live_keys.remove(key)
            self._deleted_keys.add(key)

    def replace(self, record: KeyValue) -> None:
        """Replace a superseded record with an equivalent record, such as its compressed form."""
        history = self._histories[record.key]
        history[bisect_right(history, record.mod_revision, key=_REVISION) - 1] = record

    def count(self, key: bytes, range_end: bytes) -> int:
        """Count the keys that currently exist in a range, in O(log n)."""
        if not range_end:
            return int(key in self._live)
        return _count(self._live_keys, key, range_end)

    def current(self, key: bytes, range_end: bytes, limit: int = 0) -> list[KeyValue]:
        """Return the current versions in key order, at most `limit` (0 means all)."""
        if not range_end:
            found = self._live.get(key)
            return [found] if found else []
        live, keys = self._live, _between(self._live_keys, key, range_end)
        return [live[k] for k in (islice(keys, limit) if limit else keys)]

    def at(self, revision: int, key: bytes, range_end: bytes) -> Iterator[KeyValue]:
        """Yield the versions that were current at `revision`, in key order."""
        for name in self._known(key, range_end):
            found = self.version_at(name, revision)
            if found is not None:
                yield found

    def known(self, key: bytes, range_end: bytes, limit: int) -> list[bytes]:
        """Return the first `limit` keys in the range that have at least one retained version."""
        return [*islice(self._known(key, range_end), limit)]

    def has_more_than(self, limit: int, key: bytes, range_end: bytes) -> bool:
        """Return whether more than `limit` keys in the range have a retained version, in O(log
        n).
        """
        if not range_end or len(self._live) + len(self._deleted_keys) <= limit:
            return False
        return self.count(key, range_end) + _count(self._deleted_keys, key, range_end) > limit

    def version_at(self, key: bytes, revision: int) -> KeyValue | None:
        """Return the version of `key` that was current at `revision`, if it is retained."""
        history = self._histories.get(key)
        if not history:
            only = self._live.get(key)
            return only if only and only.mod_revision <= revision else None
        position = bisect_right(history, revision, key=_REVISION)
        if not position or not history[position - 1].version:
            return None
        return history[position - 1]

    def compact(self, key: bytes, revision: int) -> list[KeyValue]:
        """Remove and return the key's records that were superseded at `revision`.

        As in etcd, a deletion at exactly `revision` stays until the next compaction, so that a
        watch from that revision still sees it.
        """
        history = self._histories.get(key)
        if not history:
            return []
        keep_from = max(0, bisect_right(history, revision, key=_REVISION) - 1)
        first = history[keep_from]
        keep_from += not first.version and first.mod_revision < revision
        dropped = history[:keep_from]
        del history[:keep_from]
        if not history:
            self._deleted_keys.remove(key)
        if not history or history[0] is self._live.get(key):
            del self._histories[key]
        return dropped

    def _known(self, key: bytes, range_end: bytes) -> Iterator[bytes]:
        if not range_end:
            return iter((key,))
        live = _between(self._live_keys, key, range_end)
        return iter(heapq.merge(live, _between(self._deleted_keys, key, range_end)))


def _count(keys: SortedList, start: bytes, range_end: bytes) -> int:
    end = len(keys) if range_end == ALL_FROM else keys.bisect_left(range_end)
    count: int = max(0, end - keys.bisect_left(start))
    return count


def _between(keys: SortedList, start: bytes, range_end: bytes) -> Iterator[bytes]:
    last = None if range_end == ALL_FROM else range_end
    if last is not None and last <= start:
        return iter(())
    between: Iterator[bytes] = keys.irange(start, last, inclusive=(True, False))
    return between
