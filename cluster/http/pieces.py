"""Writes large responses in pieces.

For each connection, TLS keeps a buffer as large as the largest write so far, and allocating large
buffers is slow.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from itertools import accumulate, islice

PIECE_BYTES = 32 * 1024
DOCUMENT_PIECE_BYTES = 3 * PIECE_BYTES
"""Few connections get large single documents, such as OpenAPI's, so fewer writes matter more."""
BATCH_PARTS = 1024

Part = bytes | memoryview


@dataclass(frozen=True, slots=True)
class LazyParts:
    """Parts of a body that are produced while the body is sent."""

    size_bytes: int
    produce: Callable[[], Iterator[Part]]

    def __iter__(self) -> Iterator[Part]:
        return self.produce()


def write_pieces(transport: asyncio.Transport, data: bytes, piece_bytes: int = PIECE_BYTES) -> None:
    """Write contiguous data in pieces of at most `piece_bytes`."""
    if len(data) <= piece_bytes:
        transport.write(data)
        return
    view = memoryview(data)
    for start in range(0, len(data), piece_bytes):
        transport.write(view[start : start + piece_bytes])


def joined(parts: Iterable[Part]) -> Iterator[bytes]:
    """Join parts into pieces of at most `PIECE_BYTES`, unless a single part is longer."""
    remaining = iter(parts)
    while batch := list(islice(remaining, BATCH_PARTS)):
        ends = list(accumulate(map(len, batch)))
        start = written = 0
        while start < len(batch):
            end = max(bisect_right(ends, written + PIECE_BYTES, start), start + 1)
            yield b"".join(batch[start:end])
            start, written = end, ends[end - 1]
