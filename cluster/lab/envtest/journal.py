"""An in-memory store with a journal, so that an API server can restart without losing data."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgpack

from actors import state_files
from raftstore import wire
from raftstore.mvcc.state_machine import NO_CLIENT, Request
from raftstore.testing import MemoryStore
from raftstore.types import KeyValue

REWRITE_BYTES = 64 << 20


class JournaledStore(MemoryStore):
    """An in-memory store that appends each command to a journal file, without syncing.

    The file holds an optional snapshot followed by the later commands. The state machine is
    deterministic, so replaying the commands restores the same revisions.
    """

    def __init__(self, directory: Path, rewrite_bytes: int = REWRITE_BYTES) -> None:
        """Open the journal in `directory`. Raises BlockingIOError if another store is using it."""
        super().__init__()
        self._path, self._rewrite_bytes = directory / "journal", rewrite_bytes
        self._lock = os.open(directory, os.O_RDONLY)
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            self._file = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        except OSError:
            os.close(self._lock)
            raise
        self._size = self._replay()
        self._limit = self._size + rewrite_bytes

    def _replay(self) -> int:
        """Replay the journal, and return the size in bytes of its complete entries.

        A final entry that was cut short by a kill is ignored.
        """
        size = 0
        with self._path.open("rb") as file:
            entries = msgpack.Unpacker(file, strict_map_key=False, max_buffer_size=0)
            try:
                for entry in entries:
                    self._restore(entry)
                    size = entries.tell()
            except (ValueError, TypeError, LookupError) as error:
                text = f"the journal {self._path} is damaged; remove it to start without data"
                raise ValueError(text) from error
        os.ftruncate(self._file, size)
        return size

    def _restore(self, entry: Any) -> None:
        if isinstance(entry, bytes):
            self._machine.apply(wire.pack([Request(NO_CLIENT, 0, 0, entry)]))
        else:
            revisions = [[KeyValue(*each) for each in records] for records in entry["records"]]
            self._machine.load(entry["head"], revisions)

    async def command(self, operation: Sequence[Any]) -> Any:
        if self._size > self._limit:
            self._rewrite()
        entry = wire.pack(wire.pack(operation))
        if os.write(self._file, entry) < len(entry):
            os.ftruncate(self._file, self._size)
            raise OSError(f"cannot append to {self._path}: the disk is full")
        self._size += len(entry)
        return await super().command(operation)

    def _rewrite(self) -> None:
        machine = self._machine
        snapshot = wire.pack({"head": machine.dump(), "records": list(machine.store.cut())})
        state_files.write_durable(self._path, snapshot)
        os.close(self._file)
        self._file = os.open(self._path, os.O_RDWR | os.O_APPEND)
        self._size = len(snapshot)
        self._limit = self._size + max(self._size, self._rewrite_bytes)

    async def stop(self) -> None:
        os.close(self._file)
        os.close(self._lock)
