"""Alarms make every member reject requests until an administrator clears them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, get_args

from raftstore.errors import Corrupt, InvalidRequest, NoSpace
from raftstore.mvcc.requests import grows
from raftstore.types import Alarm, AlarmKind

KINDS: tuple[str, ...] = get_args(AlarmKind)


class Alarms:
    """The active alarms, each with the member that raised it."""

    def __init__(self) -> None:
        self._raised: set[Alarm] = set()

    def raise_one(self, alarm: Alarm) -> None:
        self._raised.add(alarm)

    def clear(self, alarm: Alarm) -> None:
        self._raised.discard(alarm)

    def all(self) -> list[Alarm]:
        return sorted(self._raised)

    def check(self, operation: Sequence[Any]) -> None:
        """Reject an operation that an active alarm forbids.

        The alarm `corrupt` raises Corrupt for every operation. The alarm `nospace` raises NoSpace
        for operations that grow the store.
        """
        if not self._raised:
            return
        kinds = {alarm.kind for alarm in self._raised}
        if "corrupt" in kinds:
            raise Corrupt("the members' data differ: replace the corrupt member")
        if "nospace" in kinds and grows(operation):
            raise NoSpace("the quota is exhausted: compact or delete, then clear the alarm")

    def load(self, dumped: Iterable[Any]) -> None:
        self._raised = {alarm(*fields) for fields in dumped}


def alarm(member_id: Any, kind: Any) -> Alarm:
    """Build a validated alarm. Raises InvalidRequest."""
    if kind not in KINDS or not isinstance(member_id, int):
        raise InvalidRequest(f"no such alarm: {kind!r} of member {member_id!r}")
    return Alarm(member_id, kind)
