"""Formats results as rows for a terminal. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.results import effects
from cluster.lab.results.claims import PASSED
from cluster.lab.results.records import CheckRecord, Decision, FaultRecord, Judgement, Objective

FAULTS_SHOWN = 20


def check_result(check: CheckRecord) -> str:
    """Summarize a check's result in a few words. Results from older releases lack some keys."""
    if not check.get("heldBefore", True):
        return "did not hold before the faults"
    if check.get("heldAtEnd") is False:
        return "does not hold at the end"
    if check["broken"]:
        return "failed"
    if check.get("doubts"):
        return "undecided"
    if check.get("failing"):
        return "failing"
    return "held" if check["answers"] else "not probed"


def longest_outage(check: CheckRecord) -> str:
    """Format the bounds of a check's longest outage, unless the check never recovered."""
    if (
        check["failures"] == check["answers"]
        or check.get("atEnd")
        or check.get("heldAtEnd") is False
    ):
        return ""
    least_s = check["longestOutageSeconds"]
    most_s = check.get("longestOutageAtMostSeconds", least_s)
    if check.get("failing"):
        return f"over {least_s:g} s"
    return f"{least_s:g} to {most_s:g} s" if least_s else f"at most {most_s:g} s"


def probe_counts(check: CheckRecord) -> str:
    parts = [f"{check['failures']} of {check['answers']} probes failed"]
    if outage := longest_outage(check):
        parts.append(f"longest outage {outage}")
    parts += (f"{row['name']} {row['measured']:g} {row['unit']}" for row in check["objectives"])
    return "; ".join(parts)


def fault_summary(fault: FaultRecord) -> str:
    what = f"{fault['action']} {fault_scope(fault, 3)}".rstrip()
    return f"{what} at {fault['atSeconds']:.1f} s ({fault_result(fault)})"


def fault_scope(fault: FaultRecord, most: int) -> str:
    """Name a fault's targets, and the other side of a partition."""
    sides: dict[tuple[str, ...], list[str]] = {}
    for name, others in sorted(fault.get("cuts", {}).items()):
        sides.setdefault(tuple(sorted(others)), []).append(name)
    pairs = [(names, [*others]) for others, names in sides.items()][
        : 1 if len(sides) == 2 else most
    ]
    word = " from " if fault["action"] == "Partition" else " to "
    return "; ".join(
        word.join(effects.listed(names, most) for names in pair if names)
        for pair in pairs or [(fault["targets"], fault.get("peers", []))]
    )


def fault_result(fault: FaultRecord) -> str:
    """Describe a fault's observed effects, or the reason why there were none."""
    parts = [effects.describe(fault), fault["problem"], *effects.shortcomings(fault)]
    if early := [f"{name} at {s:.1f} s" for name, s in effects.early_ends(fault).items()]:
        parts.append(f"last in force on {effects.listed(early, 3)}")
    return "; ".join(filter(None, parts))


def objective_result(row: Objective) -> str:
    unknown = "not measured" if row["measured"] is None else "undecided"
    return {True: "met", False: "missed", None: unknown}[row["met"]]


def verdict_rows(decision: Decision, note: str = "") -> Iterator[tuple[str, str]]:
    """Yield a verdict with its reasons, or with its evidence if it is Passed."""
    yield "verdict", decision["verdict"] + note
    yield from (("", reason) for reason in decision["reasons"])
    for claim in decision["claims"] if decision["verdict"] == PASSED else ():
        yield "proved", f"{claim['claim']}: {claim['evidence'][0]}"


def rows(result: Judgement) -> Iterator[tuple[str, str]]:
    """Yield the summary of a run as pairs of a label and a value."""
    yield from verdict_rows(result, " (baseline, no faults)" if result.get("baseline") else "")
    yield from (("warning", text) for text in result["warnings"])
    for history in result.get("histories", ()):
        yield "workload", f"{history['name']}: {history['summary']}"
    if result["verdict"] != PASSED:  # Otherwise, the evidence has these details.
        yield from _details(result)
    if result["hasLoad"]:
        yield from _load_rows(result)


def _details(result: Judgement) -> Iterator[tuple[str, str]]:
    for check in result["checks"]:
        counts = f"; {probe_counts(check)}" if check["answers"] else ""
        yield "check", f"{check['name']}: {check_result(check)}{counts}"
    for fault in result["faults"][:FAULTS_SHOWN]:
        yield "fault", fault_summary(fault)
    if (more := len(result["faults"]) - FAULTS_SHOWN) > 0:
        yield "", f"and {more} more faults"


def _load_rows(result: Judgement) -> Iterator[tuple[str, str]]:
    figures = result["figures"]
    lost, recovery_s = figures["lostWrites"], figures["wholeAgainAfterSeconds"]
    yield "control plane", ""
    yield (
        "  writes acknowledged",
        f"{figures['acknowledgedWrites']} ({figures['writesPerSecond']}/s)",
    )
    yield "  writes lost", "unknown" if lost is None else str(lost)
    yield "  outcome unknown", str(figures["unknownWrites"])
    yield "  wrong responses", str(result["wrongAnswers"])
    yield "  longest outage", f"{figures['longestOutageSeconds']} s"
    yield "  latency p50, p99", f"{figures['p50Milliseconds']} ms, {figures['p99Milliseconds']} ms"
    yield "  recovery time", "unknown" if recovery_s is None else f"{recovery_s} s"
