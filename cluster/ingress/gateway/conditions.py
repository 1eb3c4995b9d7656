"""Gateway API status conditions. Timestamps are added only when the status is written."""

from __future__ import annotations

from typing import NamedTuple


class Condition(NamedTuple):
    """A condition. `reason` is one that the Gateway API defines for this type."""

    type: str
    is_true: bool
    reason: str
    message: str = ""


def holds(said: tuple[Condition, ...], type_: str) -> bool:
    return any(each.type == type_ and each.is_true for each in said)
