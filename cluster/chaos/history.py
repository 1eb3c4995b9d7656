"""What clients of several API servers asked and were told, and when; and what was written."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

Outcome = Literal["open", "ok", "refused", "unknown", "failed"]
WRITES = frozenset({"create", "update", "patch", "delete"})


class Write(NamedTuple):
    """One revision of the store, as the store itself tells; `value` None is a deletion."""

    revision: int
    name: str
    value: str | None

    def __str__(self) -> str:
        return f"{self.value or 'the deletion'} of {self.name} at revision {self.revision}"


class Seen(NamedTuple):
    """One event of a watch."""

    type: str
    name: str
    revision: int
    value: str

    def __str__(self) -> str:
        return f"{self.type} {self.name} at revision {self.revision} ({self.value})"


@dataclass
class Call:
    """One request. `unknown` (and `open`): it may have been applied, once, at any later time.

    `refused`: the answer is that it cannot be done (`detail`: the reason). `failed`: it should
    have been answered, for servers were there. `basis`: the revision that an update insists on.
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
    """Of the object that was written or read, or of the list."""
    found: dict[str, int] = field(default_factory=dict)
    """What a list holds: revisions by name."""

    def __str__(self) -> str:
        where = f" at {self.server}" if self.server else ""
        return f"{self.verb} {self.name}{where} ({self.invoked_s:.3f} to {self.returned_s:.3f} s)"

    def since(self, begun_s: float) -> Call:
        """With its times counted from then."""
        invoked_s, returned_s = self.invoked_s - begun_s, self.returned_s - begun_s
        return replace(self, invoked_s=invoked_s, returned_s=returned_s)


@dataclass
class Watched:
    """One client that follows everything after `start`, over as many streams as it takes."""

    start: int
    seen: list[Seen] = field(default_factory=list)
    marked: int = 0
    """The revision of the last bookmark."""
    streams: int = 0
    restarts: list[str] = field(default_factory=list)
    """Why it had to list anew, which no fault here is a reason for."""

    @property
    def reached(self) -> int:
        last = self.seen[-1].revision if self.seen else self.start
        return max(last, self.marked)
