"""The write-ahead log, which stores entries, truncations, the term and the vote.

Each checksummed frame holds the changes of one `sync`, and is written only after the previous frame
is durable. Frames are numbered, so that a missing frame is detected.

An incomplete frame at the end of the last segment was being written during a power loss (see
`frames`). It was never acknowledged, and is truncated. Any other damage affects acknowledged data,
so the log refuses to open.

Segments are preallocated files. A segment is deleted once a snapshot covers all its entries.
"""

from __future__ import annotations

import errno
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgpack

from actors.seams import Disk
from actors.seams.disk import File
from raftstore.failures import Reason
from raftstore.raft import frames
from raftstore.raft.consensus import Entry, Position

ZERO_AHEAD_BYTES = 128 * 1024
SEGMENT_BYTES = 16 << 20

_STATE, _ENTRY, _TRUNCATE, _RESET = range(4)
"""The record types in a frame, `[kind, ...]`. The numbers are on disk and must never change."""


class CorruptLog(Exception):
    """The log has lost acknowledged data. The message names the location."""

    failure_reason = Reason.DATA_DAMAGED


class _Segment(NamedTuple):
    number: int
    path: str
    last_index: int
    """The highest index in this segment or an earlier one."""


class Wal:
    """The durable log of one member. Changes are buffered until `sync`.

    `entries[0]` is the oldest known entry. Only its index and term are still needed.
    """

    def __init__(self, disk: Disk, folder: str, segment_bytes: int = SEGMENT_BYTES) -> None:
        self._disk, self._folder, self._segment_bytes = disk, folder, segment_bytes
        self.entries: list[Entry] = []
        self.term = 0
        self.voted_for: str | None = None
        self.durable_index = 0
        self._zeroed_offset = 0
        self.sync_count = 0
        self.repaired_bytes = 0
        self._pending: list[Any] = []
        self._failure: OSError | None = None
        self._next_number = 0
        self._sealed: list[_Segment] = []
        self._segment_number = 0
        self._file: File | None = None
        self._offset = 0
        self._capacity = 0

    # ---- reading

    @property
    def first_index(self) -> int:
        return self.entries[0][1]

    @property
    def last_index(self) -> int:
        return self.entries[-1][1]

    def term_at(self, index: int) -> int:
        return self.entries[index - self.entries[0][1]][2]

    def slice(self, start: int, stop: int) -> list[Entry]:
        """Return the entries with `start` <= index < `stop`."""
        first = self.first_index
        return self.entries[max(0, start - first) : max(0, stop - first)]

    def holds(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term."""
        inside = bool(self.entries) and self.first_index <= index <= self.last_index
        return inside and self.term_at(index) == term

    def continues(self, snapshot: Position) -> bool:
        """Return whether the log continues a snapshot. If not, the snapshot supersedes the log.

        Raises CorruptLog if entries are missing between the snapshot and the start of the log.
        """
        if self.entries and self.first_index > snapshot.index:
            raise CorruptLog(
                f"{self._folder}: the log starts at entry {self.first_index}, the snapshot ends at "
                f"{snapshot.index}: the entries in between are missing"
            )
        return self.holds(snapshot.index, snapshot.term)

    # ---- changing (durable after `sync`)

    def append(self, entry: Entry) -> None:
        self.entries.append(entry)
        self._pending.append((_ENTRY, *entry))

    def truncate_from(self, index: int) -> None:
        del self.entries[index - self.first_index :]
        self.durable_index = min(self.durable_index, index - 1)
        self._pending.append((_TRUNCATE, index))

    def set_state(self, term: int, voted_for: str | None) -> None:
        self.term, self.voted_for = term, voted_for
        self._pending.append((_STATE, term, voted_for))

    def reset(self, index: int, term: int) -> None:
        """Restart the log after an installed snapshot whose last entry is `index`."""
        self.entries = [(b"", index, term)]
        self.durable_index = 0
        self._pending.append((_RESET, index, term))

    def sync(self) -> None:
        """Make all changes durable. After an OSError, the member must stop.

        A failed sync is never retried: the kernel may have dropped the unwritten data, and would
        then report success.
        """
        if self._failure is not None:
            raise self._failure
        if not self._pending:
            return
        payload = msgpack.packb(self._pending)
        self._pending = []
        try:
            self._write(payload)
            assert self._file is not None
            self._file.sync()
        except OSError as error:
            self._failure = explain(error, self._folder)
            raise self._failure from error
        self.sync_count += 1
        self.durable_index = self.entries[-1][1] if self.entries else 0

    def forget_before(self, index: int) -> None:
        """Drop the entries before `index` and their segments. A durable snapshot must cover
        them.
        """
        keep = max(0, min(index, self.last_index) - self.first_index)
        del self.entries[:keep]
        obsolete = [s for s in self._sealed if s.last_index < self.first_index]
        for segment in obsolete:
            self._disk.remove(segment.path)
            self._sealed.remove(segment)
        if obsolete:
            self._disk.sync_folder(self._folder)

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    # ---- writing frames

    def _write(self, payload: bytes) -> None:
        size = frames.OVERHEAD_BYTES + len(payload)
        if self._file is None or self._offset + size > self._capacity:
            self._start_segment(size)
        if size < ZERO_AHEAD_BYTES // 8 and self._offset + size > self._zeroed_offset:
            self._zero_ahead()
        self._put(payload)

    def _zero_ahead(self) -> None:
        """Write zeros to the next blocks, which hold no frames yet.

        The first write to an allocated block changes the file's metadata, so its sync also waits
        for the file system's journal. This lets many small frames share that wait.
        """
        assert self._file is not None
        self._zeroed_offset = min(self._capacity, self._offset + ZERO_AHEAD_BYTES)
        self._file.write_at(self._offset, bytes(self._zeroed_offset - self._offset))

    def _put(self, payload: bytes) -> None:
        assert self._file is not None
        frame = frames.encode(self._next_number, payload)
        self._file.write_at(self._offset, frame)
        self._offset += len(frame)
        self._next_number += 1

    def _start_segment(self, size: int) -> None:
        """Start a new segment file.

        It begins with the term and vote, so older segments can be deleted.
        """
        if self._file is not None:
            self._seal()
        self._segment_number += 1
        path = f"{self._folder}/{_name(self._segment_number)}"
        self._file = self._disk.open(path, create=True)
        head = msgpack.packb([(_STATE, self.term, self.voted_for)])
        self._capacity = max(self._segment_bytes, size + len(head) + frames.OVERHEAD_BYTES)
        self._file.truncate(0)
        self._file.allocate(self._capacity)
        self._offset = self._zeroed_offset = 0
        self._put(head)
        self._file.sync()
        self._disk.sync_folder(self._folder)

    def _seal(self) -> None:
        assert self._file is not None
        path = f"{self._folder}/{_name(self._segment_number)}"
        self._sealed.append(_Segment(self._segment_number, path, self.durable_index))
        self._file.close()
        self._file = None

    # ---- recovery

    @classmethod
    def open(cls, disk: Disk, folder: str, segment_bytes: int = SEGMENT_BYTES) -> Wal:
        """Open the log, and truncate the last frame if it is torn. Raises CorruptLog."""
        wal = cls(disk, folder, segment_bytes)
        disk.make_folder(folder)
        wal._recover_all(writable=True)
        wal._make_found_durable()
        wal.durable_index = wal.entries[-1][1] if wal.entries else 0
        return wal

    @classmethod
    def read(cls, disk: Disk, folder: str) -> Wal:
        """Load the log for reading, without changing its files. Raises CorruptLog."""
        wal = cls(disk, folder)
        wal._recover_all(writable=False)
        return wal

    def _recover_all(self, *, writable: bool) -> None:
        names = [name for name in self._disk.list(self._folder) if name.endswith(".wal")]
        for name in names:
            self._recover(name, is_last=name == names[-1], writable=writable)

    def _make_found_durable(self) -> None:
        """Sync the recovered log, since a killed process may have left data in the page cache."""
        if self._file is not None:
            self._file.sync()
            self._disk.sync_folder(self._folder)

    def _recover(self, name: str, is_last: bool, writable: bool) -> None:
        path, number = f"{self._folder}/{name}", int(name.removesuffix(".wal"))
        file = self._disk.open(path)
        data = file.read_at(0, file.size())
        end = 0
        try:
            for frame in frames.decode_all(data):
                self._check_number(path, frame.number, is_first=not self._sealed and end == 0)
                for record in frame.records:
                    self._replay(record)
                end = frame.end
            self._check_rest(path, data, end, is_last)
        except CorruptLog:
            file.close()
            raise
        if is_last and writable:
            self._continue(file, data, end, number)
            return
        file.close()
        last = self.entries[-1][1] if self.entries else 0
        self._sealed.append(_Segment(number, path, last))

    def _check_number(self, path: str, number: int, is_first: bool) -> None:
        if not is_first and number != self._next_number:
            raise CorruptLog(
                f"{path}: frame {number} follows frame {self._next_number - 1}: a part of the log "
                "is missing"
            )
        self._next_number = number + 1

    def _check_rest(self, path: str, data: bytes, end: int, is_last: bool) -> None:
        rest = data[end:]
        if not rest.strip(b"\0"):
            return
        if not is_last or not frames.is_torn(data, end):
            raise CorruptLog(f"{path}: damaged at byte {end} (not a torn write)")
        self.repaired_bytes = len(rest.rstrip(b"\0"))

    def _continue(self, file: File, data: bytes, end: int, number: int) -> None:
        """Continue writing after the last valid frame, and discard everything after it."""
        if self.repaired_bytes:
            file.truncate(end)
            file.allocate(max(self._segment_bytes, end))
            file.sync()
        self._file, self._segment_number = file, number
        self._offset, self._capacity = end, file.size()
        if end == 0:
            self._put(msgpack.packb([(_STATE, self.term, self.voted_for)]))
            file.sync()

    def _replay(self, record: Sequence[Any]) -> None:
        kind = record[0]
        if kind == _ENTRY:
            self.entries.append((record[1], record[2], record[3]))
        elif kind == _STATE:
            self.term, self.voted_for = record[1], record[2]
        elif kind == _TRUNCATE:
            self.entries = [e for e in self.entries if e[1] < record[1]]
        elif kind == _RESET:
            self.entries = [(b"", record[1], record[2])]


def explain(error: OSError, folder: str) -> OSError:
    """Wrap a disk error in an OSError that explains the consequence and how to recover."""
    if error.errno == errno.ENOSPC:
        what = "the disk is full: free some space, then restart the member"
    else:
        what = f"the disk failed ({error.strerror or error}): the member cannot keep using it"
    return OSError(error.errno, f"{what}; no acknowledged write is lost", folder)


def _name(number: int) -> str:
    return f"{number:016d}.wal"
