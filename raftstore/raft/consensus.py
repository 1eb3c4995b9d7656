"""The Raft rules that we implement in addition to PySyncObj, as pure functions.

Section numbers refer to "In Search of an Understandable Consensus Algorithm (Extended Version)".
Those marked "thesis" refer to Ongaro's thesis.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple, Protocol

Entry = tuple[bytes, int, int]
"""A log entry: (command, index, term)."""


class Log(Protocol):
    """A read-only view of the Raft log. `first_index` is the oldest index whose term is known."""

    @property
    def first_index(self) -> int: ...

    @property
    def last_index(self) -> int: ...

    def term_at(self, index: int) -> int: ...


class SafetyViolation(BaseException):
    """The member has observed a state that violates a Raft safety property, and must stop."""


class Position(NamedTuple):
    """The term and index of a log's last entry.

    The greater position belongs to the more up-to-date log (Raft paper, section 5.4.1).
    """

    term: int
    index: int  # type: ignore[assignment]  # Raft's name; tuple.index is not used


def skip_present(
    log: Log, commit_index: int, previous: Position, entries: Sequence[Entry]
) -> tuple[Position, Sequence[Entry]]:
    """Drop the leading entries of an AppendEntries request that the log already has (section
    5.3).

    A request that does not match the log is returned unchanged. Raises SafetyViolation if the
    leader's log conflicts with a committed entry.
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
    """Return the last log index before the term of the conflicting entry at `index`.

    The leader can then skip that whole term when it retries (end of section 5.3 of the Raft paper).
    """
    conflicting = log.term_at(index)
    while index > max(commit_index, log.first_index) and log.term_at(index) == conflicting:
        index -= 1
    return index


def grants_pre_vote(
    current_term: int, term: int, own: Position, theirs: Position, leader_is_alive: bool
) -> bool:
    """Return whether this member would vote for the candidate in `term` (thesis section 9.6)."""
    return term > current_term and theirs >= own and not leader_is_alive


def quorum(members: int) -> int:
    """Return the size of a majority."""
    return members // 2 + 1


def is_quorum(agreeing: Collection[str], members: Collection[str]) -> bool:
    """Return whether a majority of the current members agrees."""
    return len(set(agreeing) & set(members)) >= quorum(len(members))
