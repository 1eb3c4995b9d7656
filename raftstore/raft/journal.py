"""Adapts the write-ahead log to PySyncObj's journal interface."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from raftstore.raft.configurations import Configurations
from raftstore.raft.membership import Configuration
from raftstore.raft.wal import Wal


class WalJournal:
    """Stores the library's entries, term and vote, and tracks the configuration entries."""

    def __init__(
        self, wal: Wal, index: int, base: Configuration, on_configuration: Callable[[], None]
    ) -> None:
        """Wrap `wal`.

        `base` is the configuration at `index`; the log may contain newer configurations.
        """
        self._wal, self._on_configuration = wal, on_configuration
        self.configurations = Configurations(index, base, wal.entries)

    def restart_at(self, index: int, term: int, base: Configuration) -> None:
        """Restart the log after a snapshot was installed.

        Entries after `index` are kept if the log's entry at `index` matches the snapshot.
        """
        if not self._wal.holds(index, term):
            self._wal.reset(index, term)
        self.configurations = Configurations(index, base, self._wal.entries)
        self._on_configuration()

    def add(self, command: bytes, idx: int, term: int) -> None:
        self._wal.append((command, idx, term))
        if self.configurations.appended(idx, command):
            self._on_configuration()

    def deleteEntriesFrom(self, offset: int) -> None:
        index = self._wal.first_index + offset
        self._wal.truncate_from(index)
        if self.configurations.truncated(index):
            self._on_configuration()

    def __getitem__(self, item: Any) -> Any:
        return self._wal.entries[item]

    def __len__(self) -> int:
        return len(self._wal.entries)

    def getRaftCommitIndex(self) -> int:
        return 1

    def setRaftCommitIndex(self, index: int) -> None:
        """Do nothing. After a restart, the commit index is taken from the snapshot."""

    def getCurrentTerm(self) -> int:
        return self._wal.term

    def getVotedForNodeId(self) -> str | None:
        return self._wal.voted_for

    def setCurrentTerm(self, term: int, voted_for: str | None) -> None:
        self._wal.set_state(term, voted_for)

    def onOneSecondTimer(self) -> None:
        """Do nothing, because the driver syncs the log in every event loop iteration."""
