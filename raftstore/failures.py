"""The failures after which a member must not serve its state.

An error's text starts with a code for searching logs. Its `failure_reason` selects a repair.
"""

from __future__ import annotations

from enum import StrEnum

APPLY_FAILED = "APPLY_FAILED:"
CORRUPT = "CORRUPT:"
UNKNOWN_OPERATION = "UNKNOWN_OPERATION:"


class Reason(StrEnum):
    DATA_DAMAGED = "DataDamaged"
    ENTRY_NOT_APPLIED = "EntryNotApplied"
    REMOVED = "MemberRemoved"
    NO_LEADER = "NoLeader"


class CorruptState(Exception):
    """The member's state differs from that of a majority."""

    failure_reason = Reason.DATA_DAMAGED


class UnknownOperation(Exception):
    """A committed entry has an operation that this version cannot decode."""


class ApplyFailed(BaseException):
    """A committed entry could not be applied, and the state may contain a part of its effect."""


class EntryNotApplied(ApplyFailed):
    """The cause may be this member's state, so a copy from its peers may help."""

    failure_reason = Reason.ENTRY_NOT_APPLIED


def apply_failure(index: int, cause: Exception) -> ApplyFailed:
    """Build the error that stops a member, with the remedy for its cause."""
    if isinstance(cause, UnknownOperation):
        return ApplyFailed(
            f"{UNKNOWN_OPERATION} entry {index} was written by a newer version ({cause}). "
            "Install that version on this host, and run `raykube upgrade`"
        )
    if isinstance(cause, MemoryError | OSError):
        return ApplyFailed(f"cannot apply entry {index}: {cause!r}. Check the host's resources")
    return EntryNotApplied(
        f"{APPLY_FAILED} cannot apply entry {index}: {cause!r}. If a restart does not help, run "
        "`raykube store replace-member`. If all members fail, restore a backup"
    )
