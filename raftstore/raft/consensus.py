"""The rules of Raft that we add to PySyncObj's, as pure functions.

Sections are those of "In Search of an Understandable Consensus Algorithm (Extended Version)" or,
with "thesis", of Ongaro's thesis.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple, Protocol

Entry = tuple[bytes, int, int]
"""A log entry: (command, index, term)."""


class Log(Protocol):
    """The part of a log that the rules read. `first_index` is the oldest with a known term."""

    @property
    def first_index(self) -> int: ...

    @property
    def last_index(self) -> int: ...

    def term_at(self, index: int) -> int: ...


class SafetyViolation(BaseException):
    """The member has observed a state that Raft proves impossible, and must stop."""


class Position(NamedTuple):
    """The last entry of a log. Positions are ordered by how up to date they are (section 5.4.1)."""

    term: int
    index: int  # type: ignore[assignment]  # Raft's name; tuple.index is not used


def skip_present(
    log: Log, commit_index: int, previous: Position, entries: Sequence[Entry]
) -> tuple[Position, Sequence[Entry]]:
    """Move the start of an append past the entries that the log already has (section 5.3).

    An append that does not match the log is returned unchanged. Raises SafetyViolation if the
    leader's log differs from a committed entry.
    """
    first, last = log.first_index, log.last_index
    if previous.index < first:  # A snapshot covers these entries, so they are committed.
        entries = entries[first - previous.index :]
        previous = Position(log.term_at(first), first)
    if previous.index > last:
        return previous, entries
    if log.term_at(previous.index) != previous.term:
        _check_uncommitted(previous.index, commit_index)
        return previous, entries
    for count, (_, index, term) in enumerate(entries):
        if index > last or log.term_at(index) != term:
            _check_uncommitted(index, commit_index)
            return previous, entries[count:]
        previous = Position(term, index)
    return previous, ()


def _check_uncommitted(index: int, commit_index: int) -> None:
    if index <= commit_index:
        raise SafetyViolation(f"entry {index} is committed and the leader differs")


def before_conflicting_term(log: Log, commit_index: int, index: int) -> int:
    """Return the last index before the term of a conflicting entry (end of section 5.3)."""
    conflicting = log.term_at(index)
    while index > max(commit_index, log.first_index) and log.term_at(index) == conflicting:
        index -= 1
    return index


def grants_pre_vote(
    current_term: int, term: int, own: Position, theirs: Position, leader_is_alive: bool
) -> bool:
    """Return whether an election for `term` could win this vote (thesis section 9.6)."""
    return term > current_term and theirs >= own and not leader_is_alive


def quorum(members: int) -> int:
    """Return the size of a majority."""
    return members // 2 + 1


def is_quorum(agreeing: Collection[str], members: Collection[str]) -> bool:
    """Return whether a majority of the current members agrees."""
    return len(set(agreeing) & set(members)) >= quorum(len(members))
