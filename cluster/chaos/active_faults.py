"""Lists the faults that the components' health reports show as active. This module does no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from actors.supervisor import UNRESPONSIVE

NAMES_SHOWN = 5
Statuses = Mapping[str, Mapping[str, Any]]


@dataclass
class ActiveFault:
    """One occurrence of a fault, which several components may apply."""

    action: str
    pods: set[str] = field(default_factory=set)
    """NAMESPACE/NAME. Empty for a fault of components."""
    components: set[str] = field(default_factory=set)

    @property
    def scope(self) -> str:
        names = sorted(self.pods or self.components)
        more = len(names) - NAMES_SHOWN
        return ", ".join(names[:NAMES_SHOWN]) + f" and {more} more" * (more > 0)

    def __str__(self) -> str:
        return f"{self.action} {self.scope}"


def collect(statuses: Statuses) -> list[ActiveFault]:
    faults: dict[str, ActiveFault] = {}
    for component, entry in statuses.items():
        for report in _reports(entry):
            action = report.get("action", report["fault"])
            key = report.get("id", action)
            fault = faults.setdefault(key, ActiveFault(action))
            fault.pods.update(report.get("pods", ()))
            fault.components.add(component if fault.pods else report.get("target", component))
    return [*faults.values()]


def with_paused(statuses: Statuses, previous: Statuses) -> dict[str, dict[str, Any]]:
    """Return `statuses` with the faults that paused components had in `previous`.

    A paused process can neither report its faults nor undo them.
    """
    result = {}
    for component, entry in statuses.items():
        facts, reports = entry.get("facts", {}), _reports(previous.get(component, {}))
        was_paused = any(report["fault"] == "pause" for report in reports)
        result[component] = dict(entry)
        if was_paused and facts.get("reason") == UNRESPONSIVE:
            result[component]["facts"] = {**facts, "faults": reports}
    return result


def _reports(entry: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return [*entry.get("facts", {}).get("faults", ())]


def lines(statuses: Statuses) -> list[str]:
    return [*map(str, collect(statuses))]
