"""The rules by which Linux changes a thread's user and group IDs. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

UNCHANGED = 0xFFFFFFFF


class Ids(NamedTuple):
    """The user IDs or the group IDs of a thread."""

    real: int
    effective: int
    saved: int


class Credentials(NamedTuple):
    uids: Ids
    gids: Ids
    groups: tuple[int, ...]
    keeps_capabilities: bool = False

    @property
    def is_privileged(self) -> bool:
        return self.uids.effective == 0 or self.keeps_capabilities

    def after_exec(self, uid: int, gid: int) -> Credentials:
        """Return the credentials of a new program that has these effective IDs."""
        return Credentials(
            Ids(self.uids.real, uid, uid), Ids(self.gids.real, gid, gid), self.groups
        )


def change(old: Ids, arguments: Sequence[int], *, is_privileged: bool) -> Ids | None:
    """Apply setuid, setreuid or setresuid, or their group variants. Return None if not permitted.

    The number of arguments selects the system call.
    """
    if not is_privileged and not set(arguments) <= {*old, UNCHANGED}:
        return None
    if len(arguments) == 1:
        arguments = [*arguments] * 3 if is_privileged else [UNCHANGED, *arguments, UNCHANGED]
    ids = [kept if new == UNCHANGED else new for kept, new in zip(old, arguments, strict=False)]
    if len(arguments) == 2:
        keeps_saved = arguments[0] == UNCHANGED and arguments[1] in (UNCHANGED, old.real)
        ids.append(old.saved if keeps_saved else ids[1])
    return Ids(*ids)
