"""Encodes Table rows as JSON, and caches each row in its object's watch cache entry.

A cached row holds the encoded cells with placeholders for ages, the cells as they were last
rendered, and the position of the metadata in the object's bytes. It takes about 700 bytes, and is
freed together with the cache entry.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from functools import lru_cache
from typing import NamedTuple

from cluster.machinery.codec import json_codec
from cluster.machinery.printing import Printer
from cluster.machinery.printing.duration import Placeholders, human, resolution_s
from cluster.storage.entry import Entry

_PLACEHOLDER = re.compile(rb"\\u0000(-?\d+\.\d+)\\u0000")


class _Row(NamedTuple):
    printer: Printer
    cells: bytes
    """A format string, with `%b` for each age."""
    moments_s: tuple[float, ...]
    metadata: slice
    shown: bytes = b""
    """The cells with their ages. They are valid from `from_s` until `until_s`."""
    from_s: float = 0.0
    until_s: float = 0.0

    def at(self, now_s: float) -> _Row:
        """Return the row with its age cells rendered for the time `now_s`."""
        ages, until_s = [], math.inf
        for moment_s in self.moments_s:
            age = int(now_s - moment_s)
            step_s = resolution_s(age)
            until_s = min(until_s, moment_s + age - age % step_s + step_s if age >= 0 else now_s)
            ages.append(_age(age))
        shown = self.cells % tuple(ages)
        return _Row(self.printer, self.cells, self.moments_s, self.metadata, shown, now_s, until_s)


def uncached_bytes(entries: Iterable[Entry], printer: Printer) -> int:
    """Return the size of the objects that `encode` would have to decode."""
    return sum([len(e.data) for e in entries if e.row is None or e.row.printer is not printer])


def encode(
    entries: Iterable[Entry], printer: Printer, now_s: float, meta_version: str
) -> list[bytes]:
    """Encode entries as Table rows, and return the pieces that form the JSON array's content.

    Each row includes its object's metadata.
    """
    middle = b',"object":{"kind":"PartialObjectMetadata","apiVersion":"%b","metadata":'
    middle %= meta_version.encode()
    pieces: list[bytes] = []
    start = b'{"cells":'
    for entry in entries:
        row: _Row | None = entry.row
        if row is None or row.printer is not printer:
            row = _cacheable(entry, printer)
        if row is None:
            obj = entry.decode()
            cells, metadata = map(json_codec.encode, (printer.row(obj, now_s), obj["metadata"]))
        else:
            if not row.from_s <= now_s < row.until_s:
                row = entry.row = row.at(now_s)
            cells, metadata = row.shown, entry.data[row.metadata]
        pieces.append(b"".join((start, cells, middle, metadata, b"}}")))
        start = b',{"cells":'
    return pieces


def _cacheable(entry: Entry, printer: Printer) -> _Row | None:
    """Build a cacheable Table row for an entry.

    Returns None if the object contains text that looks like an age placeholder, or if it is encoded
    in an unexpected way.
    """
    obj, placeholders = entry.decode(), Placeholders()
    parts = _PLACEHOLDER.split(json_codec.encode(printer.row(obj, placeholders)))
    metadata = json_codec.encode(obj["metadata"])
    if len(parts) // 2 != placeholders.count or (at := entry.data.find(metadata)) < 0:
        return None
    cells = b"%b".join(part.replace(b"%", b"%%") for part in parts[::2])
    return _Row(printer, cells, tuple(map(float, parts[1::2])), slice(at, at + len(metadata)))


@lru_cache(maxsize=4096)
def _age(seconds: int) -> bytes:
    return json_codec.encode(human(seconds))[1:-1]
