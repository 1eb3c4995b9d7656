"""Gateway API status conditions. Timestamps are added only when the status is written."""

from __future__ import annotations

from typing import NamedTuple


class Condition(NamedTuple):
    """A Gateway API status condition. `reason` must be one that the API defines for its type."""

    type: str
    is_true: bool
    reason: str
    message: str = ""


def holds(said: tuple[Condition, ...], type_: str) -> bool:
    return any(each.type == type_ and each.is_true for each in said)
