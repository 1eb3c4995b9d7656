"""The types that the consensus core (`core.Raft`) and its driver exchange."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Any, Protocol

from raftstore.raft.membership import Configuration
from raftstore.raft.messages import (
    Message,
)


class Outcome(Enum):
    """The outcome of a proposal."""

    APPLIED = "applied"
    REFUSED = "refused"
    """The proposal will never be applied."""
    UNKNOWN = "unknown"
    """The proposal may still be applied, but this member has lost its leadership or stops."""


Callback = Callable[[Outcome, Any], None]


@dataclass(frozen=True)
class Timing:
    """Raft's timers in seconds. The election timeout is random within `election_timeout_s`."""

    election_timeout_s: tuple[float, float] = (0.8, 1.6)
    heartbeat_s: float = 0.1


class RaftDriver(Protocol):
    """Performs network, disk and state machine I/O for the consensus core. See `RaftNode`."""

    def post(self, peer: str, message: Message) -> bool:
        """Send a message unless the link is congested, and return whether it was sent."""
        ...

    def apply(self, index: int, command: bytes) -> Any: ...

    def leadership_changed(self) -> None: ...

    def other_message(self, peer: str, message: Message) -> None: ...

    def send_snapshot(self, peer: str) -> None: ...

    def configuration_changed(self) -> None:
        """Called when a new configuration applies. It is not committed yet, and may be reverted."""
        ...

    def configuration_applied(self, configuration: Configuration) -> None:
        """Called when a configuration is committed."""
        ...
