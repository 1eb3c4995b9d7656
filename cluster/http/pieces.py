"""Writes large responses in pieces.

For each connection, TLS keeps a buffer as large as the largest write so far, and allocating large
buffers is slow.
"""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate

PIECE_BYTES = 32 * 1024


def write_pieces(transport: asyncio.Transport, data: bytes) -> None:
    """Write contiguous data in pieces of at most `PIECE_BYTES`."""
    if len(data) <= PIECE_BYTES:
        transport.write(data)
        return
    view = memoryview(data)
    for start in range(0, len(data), PIECE_BYTES):
        transport.write(view[start : start + PIECE_BYTES])


def joined(parts: Sequence[bytes | memoryview]) -> Iterator[bytes]:
    """Join parts into pieces of at most `PIECE_BYTES`, unless a single part is longer."""
    ends = list(accumulate(map(len, parts)))
    start = written = 0
    while start < len(parts):
        end = max(bisect_right(ends, written + PIECE_BYTES, start), start + 1)
        yield b"".join(parts[start:end])
        start, written = end, ends[end - 1]
