"""Holds a command's streams between requests. Each operation is safe to repeat."""

from __future__ import annotations

from collections import deque

from cluster.machinery.node_commands import CHUNK_BYTES, Output

_PIECE_OVERHEAD_BYTES = 100
"""The memory of a piece besides its data, which matters if a command writes single bytes."""


def size_of(piece: Output) -> int:
    return len(piece[1]) + _PIECE_OVERHEAD_BYTES


class OutputBuffer:
    """The pieces of output that the client has not acknowledged."""

    def __init__(self) -> None:
        self.pieces: deque[Output] = deque()
        self.size_bytes = 0
        self.acknowledged = 0

    @property
    def is_full(self) -> bool:
        # The command can write a second chunk while the first is on its way.
        return self.size_bytes >= 2 * CHUNK_BYTES

    def append(self, piece: Output) -> None:
        self.pieces.append(piece)
        self.size_bytes += size_of(piece)

    def acknowledge(self, count: int) -> None:
        """Discard the first `count` pieces of the command's whole output."""
        while self.pieces and self.acknowledged < count:
            self.size_bytes -= size_of(self.pieces.popleft())
            self.acknowledged += 1


class InputBuffer:
    """The input that the command has not read."""

    def __init__(self) -> None:
        self.pending = bytearray()
        self.accepted_bytes = 0
        self.is_complete = False
        self.is_broken = False
        """Whether the command has closed its stdin."""

    def offer(self, offset: int, data: bytes, *, is_last: bool) -> bool:
        """Take the part of `data` that is new, and return False if it must wait for room."""
        if self.is_broken or self.is_complete or offset > self.accepted_bytes:
            return True
        new = data[self.accepted_bytes - offset :]
        if len(self.pending) + len(new) > CHUNK_BYTES:
            return False
        self.pending += new
        self.accepted_bytes += len(new)
        self.is_complete = is_last
        return True

    def take(self) -> bytes:
        data = bytes(self.pending)
        self.pending.clear()
        return data
