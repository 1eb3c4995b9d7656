"""Compresses the values of superseded versions, which are rarely read, in shared blocks.

Versions of similar objects differ in only a few bytes, so they compress well together. Compression
applies only in memory: responses, snapshots, hashes and the quota use the original values.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import Any

from actors.zstandard import zstd
from raftstore.types import KeyValue, from_fields

MIN_VALUE_BYTES = 384
"""Smaller values would save less than the reference to a block costs."""
BLOCK_BYTES = 32 << 10
"""Reading one value decompresses its whole block."""
RECENT_BYTES = 4 << 20
"""The most recently superseded values stay as they are, for watchers that lag slightly."""
COMPRESSIBLE_RECORDS = 256
"""Replacing a record copies its revision, so the records of larger revisions are not compressed."""
BLOCKS_PER_REVISION = 4
"""Spreads the work of a large delete over the following revisions."""
BACKLOG_BYTES_PER_REVISION = 256
"""A revision compresses as much as it supersedes, and this much more. One log entry can have a
thousand revisions, so a larger share would pause the member after a large delete.
"""


class CompressedValue:
    """A reference to a compressed value, which replaces the `value` of a retained record.

    The function `expanded` returns the original record.
    """

    __slots__ = ("_block", "_number", "_offsets")

    def __init__(self, block: bytes, offsets: Sequence[int], number: int) -> None:
        self._block, self._offsets, self._number = block, offsets, number

    def __len__(self) -> int:
        return self._offsets[self._number + 1] - self._offsets[self._number]

    def read(self) -> bytes:
        start, end = self._offsets[self._number : self._number + 2]
        return _decompressed(self._block)[start:end]


@lru_cache(maxsize=16)
def _decompressed(block: bytes) -> bytes:
    return zstd.decompress(block)


def expanded(record: KeyValue) -> KeyValue:
    value: Any = record.value
    return _with_value(record, value.read()) if type(value) is CompressedValue else record


def _with_value(record: KeyValue, value: Any) -> KeyValue:
    key, _, created, modified, version, lease = record
    return from_fields(KeyValue, (key, value, created, modified, version, lease))


class Compressor:
    """Queues superseded records, and compresses the oldest ones."""

    def __init__(self) -> None:
        self._queue: deque[tuple[int, KeyValue]] = deque()
        """Each record with the revision that superseded it."""
        self._size_bytes = 0
        self._budget_bytes = 0

    def add(self, record: KeyValue, superseded_at: int) -> None:
        self._queue.append((superseded_at, record))
        self._size_bytes += len(record.value)
        self._budget_bytes += len(record.value)

    def forget_until(self, revision: int) -> None:
        """Drop the records that a compaction to this revision has discarded."""
        while self._queue and self._queue[0][0] <= revision:
            self._take()

    def end_revision(self) -> bool:
        """Add a revision's share to the budget, and return whether `compress` has work to do."""
        self._budget_bytes += BACKLOG_BYTES_PER_REVISION
        return self._is_due()

    def _is_due(self) -> bool:
        return self._size_bytes >= RECENT_BYTES + BLOCK_BYTES and self._budget_bytes >= BLOCK_BYTES

    def compress(self) -> Iterator[KeyValue]:
        """Compress the oldest queued records, and yield their compressed replacements.

        Incompressible records are skipped.
        """
        self._budget_bytes = min(self._budget_bytes, BLOCKS_PER_REVISION * BLOCK_BYTES)
        while self._is_due():
            self._budget_bytes -= BLOCK_BYTES
            records, left_bytes = [], self._size_bytes - BLOCK_BYTES
            while self._size_bytes > left_bytes:
                records.append(self._take())
            values = [record.value for record in records]
            offsets = (0, *accumulate(map(len, values)))
            block = zstd.compress(b"".join(values), level=1)
            if len(block) * 4 <= offsets[-1] * 3:
                for number, record in enumerate(records):
                    yield _with_value(record, CompressedValue(block, offsets, number))

    def _take(self) -> KeyValue:
        _, record = self._queue.popleft()
        self._size_bytes -= len(record.value)
        return record
