"""Tracks the membership configurations in the Raft log.

A configuration takes effect as soon as it is appended (Ongaro's thesis, section 4.1).
"""

from __future__ import annotations

from collections.abc import Iterable

from raftstore.raft.consensus import Entry
from raftstore.raft.membership import Configuration

CONFIGURATION = b"\x02"
"""The first byte of a configuration entry."""


class Configurations:
    """The known configurations, oldest first, starting with the snapshot's or initial
    configuration.
    """

    def __init__(self, index: int, base: Configuration, entries: Iterable[Entry]) -> None:
        self._known = [(index, base)]
        for command, entry_index, _ in entries:
            if entry_index > index:
                self.appended(entry_index, command)

    @property
    def current(self) -> Configuration:
        return self._known[-1][1]

    @property
    def index(self) -> int:
        """Return the log index of the current configuration."""
        return self._known[-1][0]

    def as_of(self, index: int) -> Configuration:
        """Return the configuration that applied when the entry at `index` was appended."""
        return next(c for i, c in reversed(self._known) if i <= index)

    def last_committed(self, commit_index: int) -> Configuration:
        """Return the newest configuration that is known to be committed.

        A leader appends a configuration only after the previous one is committed. That holds even
        if `commit_index` is older, as it is after a restart.
        """
        return self.as_of(max(commit_index, self.index - 1))

    def appended(self, index: int, command: bytes) -> bool:
        """Record an appended entry, and return whether it changed the configuration."""
        if command[:1] != CONFIGURATION:
            return False
        self._known.append((index, Configuration.unpack(command[1:])))
        return True

    def truncated(self, index: int) -> bool:
        """Forget the membership configurations at or after `index`, because the log was
        truncated.

        Returns whether the current configuration has changed as a result.
        """
        kept = [known for known in self._known if known[0] < index] or self._known[:1]
        changed = len(kept) < len(self._known)
        self._known = kept
        return changed
