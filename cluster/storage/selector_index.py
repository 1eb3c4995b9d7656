"""Indexes a watch cache by the labels and fields that its lists select.

An index is built on demand, once scans without it have cost as much as building it. Clients that
keep selecting different labels therefore cannot cause much more work than their scans.
"""

from __future__ import annotations

import bisect
import heapq
from collections.abc import Iterable, Iterator, Mapping

from cluster.storage.entry import Entry
from cluster.storage.selection import Attribute, Selection

INDEXES_MAX = 12
SCAN_MAX = 64
"""This many entries are matched faster than an index pays off."""
LAST = "\U0010ffff"
_Index = dict[str, list[str]]
"""The sorted keys of the entries that have each value."""


class SelectorIndexes:
    def __init__(self, entries: Mapping[str, Entry]) -> None:
        """`entries` iterates in key order. Its owner must call `update` for every change."""
        self._entries = entries
        self._indexes: dict[Attribute, _Index] = {}
        """Ordered from the least to the most recently used."""
        self._scanned = 0

    def update(self, key: str, previous: Entry | None, entry: Entry | None) -> None:
        for attribute, index in self._indexes.items():
            old = None if previous is None else attribute.value_of(previous)
            new = None if entry is None else attribute.value_of(entry)
            if old == new:
                continue
            if old is not None:
                del index[old][bisect.bisect_left(index[old], key)]
                if not index[old]:
                    del index[old]
            if new is not None:
                bisect.insort(index.setdefault(new, []), key)

    def candidates(self, selection: Selection, after: str, count: int) -> Iterator[str] | None:
        """Return in order the keys after `after` that may match, or None if a scan is no slower.

        `count` is the length of that scan. Consume the result before the next change.
        """
        best, missing = None, None
        for attribute, values in selection.allowed_values():
            if count <= max(SCAN_MAX, len(values)):
                continue
            if attribute not in self._indexes:
                missing = missing or attribute
                continue
            index = self._indexes[attribute] = self._indexes.pop(attribute)
            spans = [*_spans(index, values, selection.prefix, after)]
            if (length := sum(len(positions) for _, positions in spans)) < count:
                best, count = spans, length
        if missing is not None and count > SCAN_MAX:
            self._scanned += count
            if self._scanned > len(self._entries):
                self._build(missing)
        if best is None:
            return None
        return iter(heapq.merge(*(map(keys.__getitem__, positions) for keys, positions in best)))

    def _build(self, attribute: Attribute) -> None:
        if len(self._indexes) >= INDEXES_MAX:
            del self._indexes[next(iter(self._indexes))]
        index: _Index = {}
        for entry in self._entries.values():
            if (value := attribute.value_of(entry)) is not None:
                index.setdefault(value, []).append(entry.key)
        self._indexes[attribute], self._scanned = index, 0


def _spans(
    index: _Index, values: Iterable[str], prefix: str, after: str
) -> Iterator[tuple[list[str], range]]:
    for keys in filter(None, map(index.get, values)):
        start = bisect.bisect_right(keys, after) if after else bisect.bisect_left(keys, prefix)
        yield keys, range(start, bisect.bisect_right(keys, prefix + LAST))
