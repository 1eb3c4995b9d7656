"""Encodes and decodes HPACK header blocks (RFC 7541)."""

from __future__ import annotations

from collections.abc import Mapping

import hpack
from hpack.table import HeaderTable

from raftstore.grpc_server.frames import COMPRESSION_ERROR, Violation

Headers = Mapping[bytes, bytes]
MAX_BYTES = 16 << 10
MAX_KNOWN = 100
EMPTY_TABLE = b"\x20"
"""The instruction at the start of a block that sets the dynamic table's size to 0."""


class _Table(HeaderTable):
    """A dynamic table that counts its insertions."""

    def __init__(self) -> None:
        super().__init__()
        self.entered = 0

    def add(self, name: bytes, value: bytes) -> None:
        self.entered += 1
        super().add(name, value)


class HeaderReader:
    """Decodes the header blocks of one connection.

    Most blocks from a busy client do not change the dynamic table. The decoded headers of such
    blocks are cached until the table changes.
    """

    def __init__(self) -> None:
        self._decoder = hpack.Decoder(MAX_BYTES)
        self._decoder.header_table = self._table = _Table()
        self._known: dict[bytes, Headers] = {}

    def read(self, block: bytes) -> Headers:
        """Decode a header block. Raises Violation."""
        found = self._known.get(block)
        if found is None:
            before = self._table.entered
            found = self._decode(block)
            changes = self._table.entered > before or _resizes(block)
            if changes or len(self._known) >= MAX_KNOWN:
                self._known.clear()
            if not changes:
                self._known[block] = found
        return found

    def _decode(self, block: bytes) -> Headers:
        try:
            return dict(self._decoder.decode(block, raw=True))
        except hpack.HPACKError as error:
            raise Violation(COMPRESSION_ERROR, str(error)) from error


def _resizes(block: bytes) -> bool:
    """Return whether a block starts with a table size update, which may evict entries."""
    return block[:1] != b"" and block[0] & 0xE0 == EMPTY_TABLE[0]


def block(headers: Mapping[str, str]) -> bytes:
    """Encode headers without the dynamic table, so that the block can be reused."""
    fields = [hpack.NeverIndexedHeaderTuple(*item) for item in headers.items()]
    return hpack.Encoder().encode(fields, huffman=False)
