"""Faults that can be injected into a running component, each for a limited time.

A component can define additional faults with a method `faults() -> Mapping[str, Fault]`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

REPLY_S = 0.5
"""A fault that stops or kills a process waits this long, so that the process can reply first."""
SIDE_EFFECT = "side effect: "
"""Starts a warning about harm that the mechanism of a fault does, apart from the fault itself."""
CPU_USED = "CPU seconds used"
WARNINGS_MAX = 10

Undo = Callable[[], Awaitable[None] | None]
Evidence = dict[str, float]
"""The observed effects of a fault, keyed by a phrase for reports: `{"packets dropped": 12}`."""


@dataclass
class Injection:
    """A request to inject a fault, together with the effects that have been observed so far."""

    fault: str
    settings: Mapping[str, Any] = field(default_factory=dict)
    for_s: float = 0.0
    id: str = ""
    """Names the injection in later requests for its evidence or its removal."""
    dry_run: bool = False
    """Only check that the fault can work here."""
    about: Mapping[str, Any] = field(default_factory=dict)
    """Describes the fault in the user's terms, for the component's health report."""
    observed: Evidence = field(default_factory=lambda: defaultdict(int))
    """Counts effects on the target, never the steps taken to set the fault up."""
    measure: Callable[[], None] | None = None
    """Updates `observed`. Called for each evidence request, and before the fault is removed."""
    warnings: list[str] = field(default_factory=list)
    begun_s: float = 0.0
    ended_s: float | None = None
    """When the fault ceased to be in force. Both times are of the event loop's clock."""

    def warn(self, text: str) -> None:
        """Report that the fault is incomplete, or that it has a `SIDE_EFFECT`."""
        if text not in self.warnings and len(self.warnings) < WARNINGS_MAX:
            self.warnings.append(text)


@dataclass(frozen=True)
class Fault:
    """An injectable fault, defined by the functions `begin` and `check`.

    Both may be coroutine functions, and both raise ActorError on failure.
    """

    begin: Callable[[Injection], Undo | Awaitable[Undo]]
    """Starts the fault and returns its undo function. If it raises, nothing is left."""
    check: Callable[[Injection], Awaitable[None] | None] = lambda _injection: None
    """Raises if the fault cannot work on this host or target. It changes nothing. It is called for
    dry runs and before each `begin`."""
