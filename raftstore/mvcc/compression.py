"""Compresses the values of superseded versions, which are rarely read, in shared blocks.

Versions of similar objects differ in only a few bytes, so they compress well together. Compression
applies only in memory: responses, snapshots, hashes and the quota use the original values.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import accumulate
from typing import Any, cast

from actors.zstandard import zstd
from raftstore.types import KeyValue

MIN_VALUE_BYTES = 384
"""Smaller values would save less than the reference to a block costs."""
BLOCK_BYTES = 32 << 10
"""Reading one value decompresses its whole block."""
RECENT_BYTES = 4 << 20
"""The most recently superseded values stay as they are, for watchers that lag slightly."""
BLOCKS_PER_REVISION = 4
"""Spreads the work of a large delete over the following revisions."""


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
    return record._replace(value=value.read()) if type(value) is CompressedValue else record


class Compressor:
    """Queues superseded records, and compresses the oldest ones."""

    def __init__(self) -> None:
        self._queue: deque[tuple[int, KeyValue]] = deque()
        """Each record with the revision that superseded it."""
        self._size_bytes = 0

    def add(self, record: KeyValue, superseded_at: int) -> None:
        self._queue.append((superseded_at, record))
        self._size_bytes += len(record.value)

    def forget_until(self, revision: int) -> None:
        """Drop the records that a compaction to this revision has discarded."""
        while self._queue and self._queue[0][0] <= revision:
            self._take()

    @property
    def is_due(self) -> bool:
        return self._size_bytes >= RECENT_BYTES + BLOCK_BYTES

    def compress(self) -> Iterator[KeyValue]:
        """Compress the oldest queued records, and yield their compressed replacements.

        Incompressible records are skipped.
        """
        for _ in range(BLOCKS_PER_REVISION):
            if not self.is_due:
                return
            records, left_bytes = [], self._size_bytes - BLOCK_BYTES
            while self._size_bytes > left_bytes:
                records.append(self._take())
            offsets = (0, *accumulate(len(record.value) for record in records))
            block = zstd.compress(b"".join(record.value for record in records), level=1)
            if len(block) * 4 <= offsets[-1] * 3:
                for number, record in enumerate(records):
                    yield record._replace(
                        value=cast(bytes, CompressedValue(block, offsets, number))
                    )

    def _take(self) -> KeyValue:
        _, record = self._queue.popleft()
        self._size_bytes -= len(record.value)
        return record
