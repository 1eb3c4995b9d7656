"""The histories of clients' requests and of the revisions that members applied."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal

from raftstore.types import Event, KeyValue, Op

Outcome = Literal["open", "ok", "unknown", "failed", "refused"]
State = dict[bytes, KeyValue]


@dataclass
class Call:
    """One request with its outcome.

    An `unknown` or `open` request may be applied once, at any later time. A `failed` request was
    certainly not applied. A `refused` request got a definite error from the store.
    """

    client: int
    op: Op
    invoked_s: float
    returned_s: float = float("inf")
    outcome: Outcome = "open"
    result: Any = None
    serializable: bool = False


class Applied:
    """The global sequence of applied revisions.

    All members must report the same events for each.
    """

    def __init__(self) -> None:
        self.events: dict[int, list[Event]] = {}
        self.at_s: dict[int, float] = {}
        self.violations: list[str] = []
        self.replaced: dict[int, tuple[str, list[Event]]] = {}
        """For each disputed revision: the first member that applied other events, and these."""
        self.newest = 1

    def add(self, member: str, revision: int, events: Sequence[Event], now_s: float) -> None:
        known = self.events.get(revision)
        mine = [event._replace(prev_kv=None) for event in events]
        if known is None:
            self.events[revision], self.at_s[revision] = mine, now_s
            self.newest = max(self.newest, revision)
        elif known != mine:
            self.violations.append(
                f"{member} applied {mine} at revision {revision}, but others applied {known}"
            )
            self.replaced.setdefault(revision, (member, mine))

    def states(self) -> list[State]:
        """Return the keys at every revision, indexed by revision."""
        states: list[State] = [{}, {}]
        for revision in range(2, self.newest + 1):
            state = dict(states[-1])
            advance(state, self.events.get(revision, ()))
            states.append(state)
        return states


def advance(state: State, events: Sequence[Event]) -> None:
    """Apply events to a state, in place."""
    for event in events:
        if event.type == "put":
            state[event.kv.key] = event.kv
        else:
            state.pop(event.kv.key, None)
