"""Snapshot files, which consist of checksummed frames and are created atomically.

A file is written, synced and renamed, and then its directory is synced. Only then may the log be
compacted. The first frame holds the log position. The last frame holds the number of frames, so
that truncation is detected.
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgpack

from actors.seams import Disk
from actors.seams.disk import File
from raftstore.failures import Reason
from raftstore.raft.consensus import Position

CHUNK_BYTES = 512 << 10
PART_ELEMENTS = 1000
_HEADER = struct.Struct("<II")  # payload bytes, crc32
_SUFFIX, _TEMPORARY, _INCOMING = ".snap", "new.tmp", "incoming.tmp"
_FORMAT = 2


class CorruptSnapshot(Exception):
    """A snapshot is damaged. The message names the location."""

    failure_reason = Reason.DATA_DAMAGED


class Snapshot(NamedTuple):
    """The state machine's state after the log entry at `position`.

    `head` holds its metadata and `chunks` its records. This package does not interpret either.
    """

    position: Position
    head: Any
    chunks: list[Any]


class SnapshotWriter:
    """Writes one snapshot incrementally, so that the caller can do other work in between."""

    def __init__(self, disk: Disk, folder: str, position: Position, head: Any) -> None:
        self._disk, self._folder, self._position = disk, folder, position
        self._path = f"{folder}/{_TEMPORARY}"
        self._file: File = disk.open(self._path, create=True)
        self._file.truncate(0)
        self._offset = 0
        self._frames = 0
        self.add([_FORMAT, *position, head])

    def add(self, chunk: Sequence[Any]) -> None:
        for _ in self.add_in_steps(chunk):
            pass

    def add_in_steps(self, chunk: Sequence[Any]) -> Iterator[None]:
        """Write a frame, and yield after each of its parts. A chunk can have any size."""
        start, crc = self._offset, 0
        self._offset += _HEADER.size
        for part in _packed_parts(chunk):
            self._file.write_at(self._offset, part)
            self._offset += len(part)
            crc = zlib.crc32(part, crc)
            yield
        self._file.write_at(start, _HEADER.pack(self._offset - start - _HEADER.size, crc))
        self._frames += 1

    @property
    def size_bytes(self) -> int:
        return self._offset

    def sync(self) -> None:
        """Sync what was written so far, so that the final sync is short."""
        self._file.sync()

    def finish(self) -> None:
        """Make this the current snapshot, durably, and remove older snapshots."""
        self.add(["end", self._frames])
        self._file.sync()
        self._file.close()
        publish(self._disk, self._folder, self._path, self._position)

    def abandon(self) -> None:
        self._file.close()


def publish(disk: Disk, folder: str, path: str, position: Position) -> None:
    """Give a durable, verified file its final name, and remove older snapshots."""
    target = _name(position.index)
    disk.rename(path, f"{folder}/{target}")
    disk.sync_folder(folder)
    for name in _names(disk, folder):
        if name < target:
            disk.remove(f"{folder}/{name}")


def newest(disk: Disk, folder: str) -> str | None:
    """Return the path of the newest snapshot, or None."""
    names = _names(disk, folder)
    return f"{folder}/{names[-1]}" if names else None


def newest_index(disk: Disk, folder: str) -> int:
    """Return the log index of the newest snapshot, or 0."""
    names = _names(disk, folder)
    return int(names[-1].removesuffix(_SUFFIX)) if names else 0


def position(disk: Disk, path: str) -> Position:
    """Read a snapshot's log position from its first frame. Raises CorruptSnapshot."""
    file = disk.open(path)
    try:
        _, term, index, _ = next(_frames(file, path))
    finally:
        file.close()
    return Position(term, index)


def load(disk: Disk, path: str) -> Snapshot:
    """Read and verify a whole snapshot. Raises CorruptSnapshot."""
    file = disk.open(path)
    try:
        frames = list(_frames(file, path))
    finally:
        file.close()
    if len(frames) < 2 or frames[0][0] != _FORMAT or frames[-1] != ["end", len(frames) - 1]:
        raise CorruptSnapshot(f"{path}: the snapshot is incomplete or has an unknown format")
    _, term, index, head = frames[0]
    return Snapshot(Position(term, index), head, frames[1:-1])


class IncomingSnapshot:
    """Collects a snapshot that the leader streams, in order of offset."""

    def __init__(self, disk: Disk, folder: str, position: Position) -> None:
        self._disk, self._folder, self.position = disk, folder, position
        self._path = f"{folder}/{_INCOMING}"
        self._file = disk.open(self._path, create=True)
        self._file.truncate(0)
        self.received_bytes = 0

    def add(self, offset: int, data: bytes) -> None:
        """Append a chunk if `offset` equals `received_bytes`, and otherwise ignore it."""
        if offset == self.received_bytes:
            self._file.write_at(offset, data)
            self.received_bytes += len(data)

    def finish(self) -> Snapshot:
        """Sync, verify and publish the snapshot. Raises CorruptSnapshot if verification fails."""
        self._file.sync()
        self._file.close()
        snapshot = load(self._disk, self._path)
        if snapshot.position != self.position:
            raise CorruptSnapshot(f"{self._path}: not the snapshot that was announced")
        publish(self._disk, self._folder, self._path, self.position)
        return snapshot

    def abandon(self) -> None:
        self._file.close()


def _frames(file: File, path: str) -> Iterator[Sequence[Any]]:
    offset, end = 0, file.size()
    while offset < end:
        header = file.read_at(offset, _HEADER.size)
        if len(header) < _HEADER.size:
            raise CorruptSnapshot(f"{path}: truncated at byte {offset}")
        size, crc = _HEADER.unpack(header)
        payload = file.read_at(offset + _HEADER.size, size) if size <= end - offset else b""
        if not size or len(payload) != size or zlib.crc32(payload) != crc:
            raise CorruptSnapshot(f"{path}: damaged at byte {offset}")
        yield msgpack.unpackb(payload, strict_map_key=False)
        offset += _HEADER.size + size


def _packed_parts(chunk: Sequence[Any]) -> Iterator[bytes]:
    """Yield the bytes of `msgpack.packb(chunk)`, split within its long items."""
    packer = msgpack.Packer(autoreset=False)
    packer.pack_array_header(len(chunk))
    for item in chunk:
        if not isinstance(item, tuple) or len(item) <= PART_ELEMENTS:
            packer.pack(item)
            continue
        packer.pack_array_header(len(item))
        for count, element in enumerate(item, 1):
            packer.pack(element)
            if count % PART_ELEMENTS == 0:
                yield packer.bytes()
                packer.reset()
    yield packer.bytes()


def _name(index: int) -> str:
    return f"{index:016d}{_SUFFIX}"


def _names(disk: Disk, folder: str) -> list[str]:
    return [name for name in disk.list(folder) if name.endswith(_SUFFIX)]
