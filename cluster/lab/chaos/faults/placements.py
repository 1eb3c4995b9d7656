"""Tracks when a fault was in force in each component that applies it.

Times are in seconds from the start of the run. This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from cluster.lab.results.effects import union
from cluster.lab.results.records import Gap


@dataclass(eq=False)
class Placement:
    """One injection of a fault into one component, which applies it to `targets`."""

    component: str
    targets: Sequence[str]
    due_s: float
    """Since when the targets may have needed this injection."""
    end_s: float
    """When the injection expires or was withdrawn."""
    cause: str = ""
    """Why the injection is needed in the middle of the fault."""
    start_s: float | None = None
    """When the component acknowledged the injection."""
    confirmed_s: float = 0.0
    """Until when the component has reported the injection as active."""
    error: str = ""

    def begin(self, now_s: float) -> None:
        self.start_s, self.confirmed_s, self.error = now_s, now_s, ""

    @property
    def unconfirmed_s(self) -> float:
        return 0.0 if self.start_s is None else max(0.0, self.end_s - self.confirmed_s)


def intervals(placements: Iterable[Placement]) -> dict[str, list[list[float]]]:
    """Return for each target the disjoint periods in which the fault was in force."""
    by_target: dict[str, list[Sequence[float]]] = {}
    for each in placements:
        if each.start_s is not None:
            end_s = max(each.start_s, min(each.confirmed_s, each.end_s))
            for target in each.targets:
                by_target.setdefault(target, []).append((round(each.start_s, 2), round(end_s, 2)))
    return {target: union(periods) for target, periods in by_target.items()}


def gaps(placements: Iterable[Placement]) -> Iterator[Gap]:
    """Yield the periods in which a target may have escaped the fault."""
    for each in placements:
        cause = ", and ".join(filter(None, (each.cause, each.error)))
        delay_s = (each.end_s if each.start_s is None else each.start_s) - each.due_s
        periods = [(each.due_s, delay_s, cause)]
        if each.error:
            periods.append((each.confirmed_s, each.unconfirmed_s, each.error))
        for at_s, for_s, why in periods:
            if for_s > 0:
                yield Gap(
                    atSeconds=round(at_s, 2),
                    forSeconds=round(for_s, 2),
                    targets=[*each.targets],
                    cause=why,
                )
