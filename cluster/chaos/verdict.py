"""From what was asked, answered and written to figures and a verdict. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from cluster.chaos.checker import wrong_answers
from cluster.chaos.experiment import Experiment
from cluster.chaos.history import WRITES, Call, Watched, Write
from cluster.chaos.pod_lives import PodLives

PASSED, FAILED, UNDECIDED = "Passed", "Failed", "Undecided"
SHOWN = 20
ENDING = frozenset({"Kill", "Restart", "PowerOff", "Pause", "Disk", "KillRaylet"})
"""Actions after which a component may start again."""
Row = dict[str, Any]


@dataclass
class Observed:
    """Everything that was seen; times are seconds of the monotonic clock."""

    begun_s: float
    ended_s: float = 0.0
    calls: Sequence[Call] = ()
    watched: Sequence[Watched] = ()
    writes: Sequence[Write] | None = None
    """None: the store could not be asked."""
    workloads: Sequence[str] | None = None
    """Promises to workloads that were broken. None: the store could not be asked."""
    differences: Sequence[str] = ()
    """Between what members of the store hold at the end."""
    lives: PodLives = field(default_factory=PodLives)
    restarted: list[str] = field(default_factory=list)
    """Components that run in another process than before."""
    faults: list[Row] = field(default_factory=list)
    leaders: list[Row] = field(default_factory=list)
    checks: list[Row] = field(default_factory=list)
    whole_after_s: float | None = None
    """From the last fault's end until everything was ready and led; None: never."""
    stopped: str = ""
    """Why it ended before its time."""
    interrupted: bool = False
    """Ended by hand."""
    without_pods: str = ""
    """Why the pods of the load did not work before the first fault."""
    crashed: Sequence[str] = ()
    """The kinds of its own tasks that an exception has ended."""

    def doubts(self) -> Iterable[str]:
        """Why not all was seen that was to be."""
        if self.interrupted:
            yield "it was stopped before its time"
        if self.without_pods:
            yield f"it ran without the pods of spec.load.pods: {self.without_pods}"
        for kind in self.crashed:
            yield f"its own task {kind!r} has failed: the traceback is on standard error"


def judge(experiment: Experiment, seen: Observed) -> Row:
    """The result: a verdict, its reasons, figures, and what a report draws."""
    calls = [call.since(seen.begun_s) for call in seen.calls]  # as the times of faults are told
    wrong = wrong_answers(calls, seen.writes, seen.watched) if seen.writes is not None else []
    figures = _figures(seen)
    broken = [*_broken(experiment, seen, figures), *wrong[:SHOWN], *(seen.workloads or ())[:SHOWN]]
    return {
        **decide(broken, [*_undecided(seen)]),
        "wrongAnswers": len(wrong),
        "figures": figures,
        "objectives": [row for row, _ in _objectives(experiment, figures)],
        "faults": seen.faults,
        "leaders": seen.leaders,
        "checks": seen.checks,
        "timeline": timeline(seen),
    }


def decide(broken: list[str], undecided: list[str]) -> Row:
    verdict = FAILED if broken else UNDECIDED if undecided else PASSED
    return {"verdict": verdict, "reasons": broken + undecided}


def _broken(experiment: Experiment, seen: Observed, figures: Row) -> Iterable[str]:
    if figures["lostWrites"]:
        first = _lost(seen)[0].since(seen.begun_s)
        yield f"{figures['lostWrites']} acknowledged writes are lost, first {first}"
    if seen.stopped:
        yield seen.stopped
    for row, what in _objectives(experiment, figures):
        if not row["met"]:
            yield f"{what} {row['measured']} s; {row['limit']:g} s are allowed"
    is_late = seen.whole_after_s is None or seen.whole_after_s > experiment.recovery_s
    if is_late and not seen.stopped:
        yield f"the cluster was not whole within {experiment.recovery_s:g} s after the last fault"
    for check in seen.checks:
        if check["broken"]:
            yield (
                f"check {check['name']} failed for {check['longestOutageSeconds']} s: "
                + (check["lastProblem"])
            )

    yield from seen.differences
    yield from _unexpected_ends(seen)


def objective(name: str, measured: float, limit: float, unit: str = "s") -> Row:
    met = measured <= limit
    return {"name": name, "measured": measured, "limit": limit, "unit": unit, "met": met}


def _objectives(experiment: Experiment, figures: Row) -> Iterable[tuple[Row, str]]:
    """Those that it has, each with the words that tell a miss."""
    for name, what, measured_s, limit_s in (
        ("longest outage", "no request was answered for",
         figures["longestOutageSeconds"], experiment.longest_outage_s),
        ("longest time without a write", "no write was acknowledged for",
         figures["longestWriteOutageSeconds"], experiment.longest_write_outage_s),
        ("slowest start of a pod", "a pod was not ready for",
         figures["slowestPodStartSeconds"], experiment.longest_pod_start_s),
        ("latency, p99", "99 of 100 requests took up to",
         round(figures["p99Milliseconds"] / 1000, 4), experiment.p99_latency_s),
    ):  # fmt: skip
        if limit_s is not None:
            yield objective(name, measured_s, limit_s), what


def _unexpected_ends(seen: Observed) -> Iterable[str]:
    """Only what a fault ends may end."""
    broken = {name for f in seen.faults if f["action"] in ENDING for name in f["targets"]}
    for name in sorted({*seen.restarted} - broken):
        yield f"{name} has started again, though no fault has ended it"
    if not any(fault["action"] == "PowerOff" for fault in seen.faults):
        yield from seen.lives.restarted[:SHOWN]


def _undecided(seen: Observed) -> Iterable[str]:
    yield from seen.doubts()
    if seen.writes is None:
        yield "whether writes were lost is not known: the store could not be asked"
    elif seen.workloads is None:
        yield "whether workloads got what they were promised is not known: the store did not tell"
    if not any(fault["targets"] for fault in seen.faults):
        problems = {fault["problem"] for fault in seen.faults} or {"its time was too short"}
        yield f"no fault was made: {'; '.join(sorted(problems))}"
    if not any(call.outcome == "ok" and call.verb in WRITES for call in seen.calls):
        yield "no write was acknowledged"


def _figures(seen: Observed) -> Row:
    calls = [call for call in seen.calls if not call.server]
    acknowledged = [c for c in calls if c.outcome == "ok" and c.verb in WRITES]
    took_ms = sorted(1000 * (c.returned_s - c.invoked_s) for c in calls if c.outcome == "ok")
    return {
        "seconds": round(seen.ended_s - seen.begun_s, 1),
        "requests": len(calls),
        "failedRequests": sum(call.outcome == "failed" for call in calls),
        "acknowledgedWrites": len(acknowledged),
        "writesPerSecond": round(len(acknowledged) / max(seen.ended_s - seen.begun_s, 0.1), 1),
        "unknownWrites": sum(call.outcome == "unknown" for call in calls),
        "lostWrites": len(_lost(seen)) if seen.writes is not None else None,
        "watchEvents": sum(len(watched.seen) for watched in seen.watched),
        "longestOutageSeconds": round(_longest_outage_s(calls, seen), 2),
        "longestWriteOutageSeconds": round(_longest_outage_s(acknowledged, seen), 2),
        "slowestPodStartSeconds": round(seen.lives.slowest_s, 1),
        "p50Milliseconds": round(percentile(took_ms, 50), 1),
        "p99Milliseconds": round(percentile(took_ms, 99), 1),
        "wholeAgainAfterSeconds": None
        if seen.whole_after_s is None
        else round(seen.whole_after_s, 1),
    }


def _lost(seen: Observed) -> list[Call]:
    """A store that has lost a write gives its revision to another one."""
    written = {*(seen.writes or ())}
    acknowledged = (c for c in seen.calls if c.outcome == "ok" and c.verb in WRITES - {"delete"})
    return [c for c in acknowledged if Write(c.revision, c.name, c.value) not in written]


def _longest_outage_s(calls: Sequence[Call], seen: Observed) -> float:
    """Between answers, of all clients together."""
    answered = sorted(call.returned_s for call in calls if call.outcome in ("ok", "refused"))
    moments = [seen.begun_s, *answered, max(seen.ended_s, seen.begun_s)]
    return max((b - a for a, b in pairwise(moments)), default=0.0)


def percentile(ordered: Sequence[float], percent: int) -> float:
    return ordered[min(len(ordered) - 1, len(ordered) * percent // 100)] if ordered else 0.0


def timeline(seen: Observed) -> list[Row]:
    """One row a second: answers, failures and the 99th percentile of latencies."""
    rows: list[tuple[list[float], list[int]]] = [
        ([], [0]) for _ in range(int(seen.ended_s - seen.begun_s) + 1)
    ]
    for call in seen.calls:
        second = int(min(call.returned_s, seen.ended_s) - seen.begun_s)
        if call.server or not 0 <= second < len(rows):
            continue
        if call.outcome in ("ok", "refused"):
            rows[second][0].append(1000 * (call.returned_s - call.invoked_s))
        elif call.outcome != "open":
            rows[second][1][0] += 1
    return [
        {"answered": len(took), "failed": failed[0],
         "p99Milliseconds": round(percentile(sorted(took), 99), 1)}
        for took, failed in rows
    ]  # fmt: skip
