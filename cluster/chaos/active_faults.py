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

    id: str
    action: str
    pods: set[str] = field(default_factory=set)
    """NAMESPACE/NAME. Empty for a fault of components."""
    components: set[str] = field(default_factory=set)

    @property
    def targets(self) -> list[str]:
        return sorted(self.pods or self.components)

    def __str__(self) -> str:
        more = len(self.targets) - NAMES_SHOWN
        return f"{self.action} {', '.join(self.targets[:NAMES_SHOWN])}" + f" and {more} more" * (
            more > 0
        )


def collect(statuses: Statuses) -> list[ActiveFault]:
    faults: dict[str, ActiveFault] = {}
    for component, entry in statuses.items():
        for report in entry.get("facts", {}).get("faults", ()):
            action = report.get("action", report["fault"])
            key = report.get("id", action)
            fault = faults.setdefault(key, ActiveFault(key, action))
            fault.pods.update(report.get("pods", ()))
            fault.components.add(report.get("target", component))
    return [*faults.values()]


def lines(statuses: Statuses) -> list[str]:
    return [*map(str, collect(statuses))]
