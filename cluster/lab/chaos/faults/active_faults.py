"""Lists the faults that the components' health reports show as active. This module does no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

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


def _reports(entry: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    return [*entry.get("facts", {}).get("faults", ())]


def lines(statuses: Statuses) -> list[str]:
    return [*map(str, collect(statuses))]
