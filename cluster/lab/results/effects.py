"""Describes the recorded effects of a fault, and where they fell short. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from cluster.lab.results.records import FaultRecord, Gap

GAP_S = 3.0
"""The time in which a fault must reach a new pod or process. See also `coverage.leaks`."""


def title(fault: FaultRecord) -> str:
    return f"{fault['place']} ({fault['action']} at {fault['atSeconds']:.1f} s)"


def doubt(fault: FaultRecord) -> str:
    """Return why there is no evidence that a fault took effect, or "" if there is evidence."""
    if fault["tookEffect"]:
        return ""
    what = title(fault)
    if fault["problem"]:
        extent = "was not injected into all targets" if fault["targets"] else "was not injected"
        return f"{what} {extent}: {fault['problem']}"
    return f"{what} {'; it '.join(shortcomings(fault))}"


def shortcomings(fault: FaultRecord) -> Iterator[str]:
    """Yield the ways in which an injected fault fell short, as predicates of a sentence."""
    if fault.get("unaffected"):
        yield f"had no observed effect on {listed(fault['unaffected'])}"
    if fault.get("incomplete"):
        yield f"was incomplete in {listed(fault['incomplete'], 1)}"
    if (gaps := fault.get("gaps")) and gaps[0]["forSeconds"] > GAP_S:
        yield describe_gap(gaps[0])


def early_ends(fault: FaultRecord) -> dict[str, float]:
    """Return when the fault was last in force on each target, if earlier than planned."""
    planned_s = fault["atSeconds"] + fault["forSeconds"]
    last_s = {name: periods[-1][1] for name, periods in fault.get("inForce", {}).items()}
    return {name: end_s for name, end_s in last_s.items() if end_s < planned_s - GAP_S}


def describe_gap(gap: Gap) -> str:
    period = f"for up to {gap['forSeconds']:.1f} s from {gap['atSeconds']:.1f} s"
    return f"was not in force on {listed(gap['targets'])} {period}, because {gap['cause']}"


def describe(fault: FaultRecord) -> str:
    """Format a fault's observed effects as text, such as `packets dropped: 12`."""
    effects = fault.get("evidence", {}).items()
    return ", ".join(f"{effect}: {amount:,.10g}" for effect, amount in effects)


def listed(names: Sequence[str], most: int = 5) -> str:
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more


def union(periods: Iterable[Sequence[float]]) -> list[list[float]]:
    merged: list[list[float]] = []
    for start_s, end_s in sorted(map(tuple, periods)):
        if merged and start_s <= merged[-1][1]:
            merged[-1][1] = max(merged[-1][1], end_s)
        else:
            merged.append([start_s, end_s])
    return merged
