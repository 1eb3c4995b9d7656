"""The recorded history: timed API requests and responses, watch events and store writes."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

Outcome = Literal["open", "ok", "refused", "unknown", "failed"]
WRITES = frozenset({"create", "update", "patch", "delete"})


class Write(NamedTuple):
    """One revision as reported by the store. A `value` of None is a deletion."""

    revision: int
    name: str
    value: str | None

    def __str__(self) -> str:
        return f"{self.value or 'the deletion'} of {self.name} at revision {self.revision}"


class WatchEvent(NamedTuple):
    """One watch event."""

    type: str
    name: str
    revision: int
    value: str

    def __str__(self) -> str:
        return f"{self.type} {self.name} at revision {self.revision} ({self.value})"


@dataclass
class Call:
    """One request and its outcome.

    With the outcome `unknown` or `open`, the request may be applied once, at any later time. With
    `refused`, the server rejected it for the reason in `detail`. With `failed`, it got no response
    although servers were available. `basis` is the revision that an update has as its precondition.
    """

    verb: str
    name: str
    invoked_s: float
    value: str = ""
    basis: int = 0
    server: str = ""
    returned_s: float = float("inf")
    outcome: Outcome = "open"
    detail: str = ""
    revision: int = 0
    """The revision of the object that was written or read, or of the list."""
    found: dict[str, int] = field(default_factory=dict)
    """The result of a list: revisions by object name."""

    def __str__(self) -> str:
        where = f" at {self.server}" if self.server else ""
        return f"{self.verb} {self.name}{where} ({self.invoked_s:.3f} to {self.returned_s:.3f} s)"

    def since(self, begun_s: float) -> Call:
        """Return a copy whose times are relative to `begun_s`."""
        invoked_s, returned_s = self.invoked_s - begun_s, self.returned_s - begun_s
        return replace(self, invoked_s=invoked_s, returned_s=returned_s)


@dataclass
class WatchRecord:
    """The events that one client saw after revision `start`, across all its watch streams."""

    start: int
    seen: list[WatchEvent] = field(default_factory=list)
    marked: int = 0
    """The revision of the last bookmark."""
    streams: int = 0
    restarts: list[str] = field(default_factory=list)
    """The reasons for each relist. No injected fault justifies one."""

    @property
    def reached(self) -> int:
        last = self.seen[-1].revision if self.seen else self.start
        return max(last, self.marked)
