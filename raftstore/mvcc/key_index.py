"""The index of keys, with the current version and the history of each key.

A key's history is the list of its records in order of revision. A deletion is a record of version
0, and the next put starts again at version 1. Transactions change a key at most once per revision,
so a revision identifies a record. The value of a superseded record may be compressed: see
`compression.expanded`.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from itertools import islice
from operator import attrgetter

from sortedcontainers import SortedDict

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
        self._live = SortedDict()
        self._histories = SortedDict()

    def get(self, key: bytes) -> KeyValue | None:
        """Return the current version of `key`, or None."""
        found: KeyValue | None = self._live.get(key)
        return found

    def live(self) -> list[KeyValue]:
        """Return the current version of every key, unsorted because that is much faster."""
        return list(dict.values(self._live))

    def add(self, record: KeyValue) -> None:
        """Append a record, which must be newer than all others of its key."""
        key, live = record.key, self._live
        history = self._histories.get(key)
        if history is None:
            self._histories[key] = [record]
        else:
            history.append(record)
        if not record.version:
            live.pop(key, None)
        elif key in live:
            # The key order is unchanged, so this halves the cost.
            dict.__setitem__(live, key, record)
        else:
            live[key] = record

    def replace(self, record: KeyValue) -> None:
        """Replace a superseded record with an equivalent record, such as its compressed form."""
        history = self._histories[record.key]
        history[bisect_right(history, record.mod_revision, key=_REVISION) - 1] = record

    def count(self, key: bytes, range_end: bytes) -> int:
        """Count the keys that currently exist in a range, in O(log n)."""
        if not range_end:
            return int(key in self._live)
        last = self._last(range_end)
        end = len(self._live) if last is None else self._live.bisect_left(last)
        number: int = max(0, end - self._live.bisect_left(key))
        return number

    def current(self, key: bytes, range_end: bytes, limit: int = 0) -> list[KeyValue]:
        """Return the current versions in key order, at most `limit` (0 means all)."""
        if not range_end:
            found = self._live.get(key)
            return [found] if found else []
        live, last = self._live, self._last(range_end)
        if last is not None and last <= key:
            return []
        keys = live.irange(key, last, inclusive=(True, False))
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
        known = self._histories
        if not range_end or len(known) <= limit:
            return False
        end = len(known) if range_end == ALL_FROM else known.bisect_left(range_end)
        return bool(end - known.bisect_left(key) > limit)

    def version_at(self, key: bytes, revision: int) -> KeyValue | None:
        """Return the version of `key` that was current at `revision`, if it is retained."""
        history = self._histories.get(key)
        if not history:
            return None
        position = bisect_right(history, revision, key=_REVISION)
        if not position or not history[position - 1].version:
            return None
        record: KeyValue = history[position - 1]
        return record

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
        dropped: list[KeyValue] = history[:keep_from]
        del history[:keep_from]
        if not history:
            del self._histories[key]
        return dropped

    def _known(self, key: bytes, range_end: bytes) -> Iterator[bytes]:
        if not range_end:
            return iter((key,))
        last = self._last(range_end)
        if last is not None and last <= key:
            return iter(())
        found: Iterator[bytes] = self._histories.irange(key, last, inclusive=(True, False))
        return found

    @staticmethod
    def _last(range_end: bytes) -> bytes | None:
        return None if range_end == ALL_FROM else range_end
