"""Derives the measurements and the verdict of a run from its observations.

This module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

from cluster.lab.chaos import coverage
from cluster.lab.chaos.faults import evidence
from cluster.lab.chaos.load.checker import wrong_answers
from cluster.lab.chaos.load.history import WRITES, Call, WatchRecord, Write
from cluster.lab.chaos.observers.pod_lives import PodLives
from cluster.lab.chaos.spec.experiment import Experiment

PASSED, FAILED, UNDECIDED = "Passed", "Failed", "Undecided"
SHOWN = 20
ENDING = frozenset({
    "Kill", "Restart", "PowerOff", "Pause", "Disk", "KillRaylet", "SwitchOffHost", "UnplugHost",
})  # fmt: skip
"""Actions after which a component may restart."""
ENDING_CONTAINERS = frozenset({"KillContainer", "FailPod", "Memory", "Clock"})
"""Actions after which the containers of a target pod may restart."""
Row = dict[str, Any]


@dataclass
class Observations:
    """The observations of a run. Times are seconds of the monotonic clock."""

    begun_s: float
    ended_s: float = 0.0
    calls: Sequence[Call] = ()
    watched: Sequence[WatchRecord] = ()
    writes: Sequence[Write] | None = None
    """The store's history of the load's objects. None if it could not be read."""
    workloads: Sequence[str] | None = None
    """The violated guarantees to workloads. None if the store could not be read."""
    differences: Sequence[str] = ()
    """The differences between the data of the store's members at the end."""
    lives: PodLives = field(default_factory=PodLives)
    restarted: list[str] = field(default_factory=list)
    """The components whose process has changed."""
    faults: list[Row] = field(default_factory=list)
    leaders: list[Row] = field(default_factory=list)
    checks: list[Row] = field(default_factory=list)
    histories: Sequence[Row] = ()
    """The results of `spec.workloads`."""
    whole_after_s: float | None = None
    """The recovery time of the components after the last fault. None if they did not recover."""
    not_started: Sequence[str] = ()
    """The preconditions that did not hold. No fault was injected then."""
    stopped: str = ""
    """Why the run aborted itself."""
    interrupted: bool = False
    """Whether a user stopped the run."""
    crashed: Sequence[str] = ()
    """The kinds of the run's own tasks that raised an exception."""
    leftovers: list[str] = field(default_factory=list)
    """The faults and objects that could not be removed."""

    def doubts(self) -> Iterable[str]:
        """Yield the reasons why the run's data is incomplete, such as an interruption or a
        crash.
        """
        if self.interrupted:
            yield "the run was stopped before its end"
        for kind in self.crashed:
            yield f"the run's task {kind!r} failed; the traceback is on standard error"


def judge(experiment: Experiment, seen: Observations) -> Row:
    """Build a run's result, with the verdict, its reasons, the measurements and the report data."""
    calls = [call.since(seen.begun_s) for call in seen.calls]
    wrong = wrong_answers(calls, seen.writes, seen.watched) if seen.writes is not None else []
    figures = _figures(seen)
    if not experiment.load.clients:  # Without requests, the whole run would count as an outage.
        figures |= dict.fromkeys(("longestOutageSeconds", "longestWriteOutageSeconds"))
    objectives = [*_objectives(experiment, seen, figures)]
    side_effects = sorted(coverage.side_effects(seen.faults))
    if seen.not_started:
        decision = decide([], [f"no fault was injected: {each}" for each in seen.not_started])
    else:
        broken, excused = _attribute([*_application_failures(seen)], side_effects)
        broken += [*_broken(experiment, seen, figures), *wrong[:SHOWN]]
        broken += [miss for row, miss in objectives if row["met"] is False]
        unmeasured = (
            f"objective {r['name']} was not measured" for r, _ in objectives if r["met"] is None
        )
        decision = decide(broken, [*excused, *_undecided(experiment, seen), *unmeasured])
    return {
        **decision,
        "warnings": [*_warnings(seen), *(text for _, text in side_effects[:SHOWN])],
        "interrupted": seen.interrupted,
        "baseline": not experiment.faults,
        "hasLoad": bool(experiment.load.clients) and not seen.not_started,
        "wrongAnswers": len(wrong),
        "figures": figures,
        "objectives": [row for row, _ in objectives],
        "faults": seen.faults,
        "leaders": seen.leaders,
        "checks": seen.checks,
        "histories": [*seen.histories],
        "timeline": timeline(seen),
    }


def _warnings(seen: Observations) -> Iterable[str]:
    yield from seen.leftovers
    for name in seen.lives.retried[:SHOWN]:
        yield f"the container of the load's pod {name} failed to start at first"
    has_disk_fault = any(fault["action"] in ("IO", "PowerOff") for fault in seen.faults)
    for check in seen.checks:
        if has_disk_fault and check["violation"] and check["limitSeconds"] and check["heldAtEnd"]:
            cause = (
                f"a prepared volume is slow, and can lengthen the outage of check {check['name']}"
            )
            yield f"{cause}; to time the recovery alone, use KillContainer on an ordinary volume"
        is_flaky = len(check["outages"]) > len(seen.faults) + 3 and check["limitSeconds"]
        if is_flaky and not (check["broken"] or check["objectives"]):
            count = f"{check['failures']} of {check['answers']} probes"
            advice = "set `successPercent` to limit such failures"
            yield f"check {check['name']} failed {count} in short outages; {advice}"


def unjudged(reason: str) -> Row:
    """Return an Undecided result for a run whose observations were lost."""
    empty: Row = {
        name: [] for name in ("warnings", "objectives", "faults", "leaders", "checks", "timeline")
    }
    figures = dict.fromkeys(_figures(Observations(0.0)))
    return (
        decide([], [reason]) | empty | {"hasLoad": False, "wrongAnswers": None, "figures": figures}
    )


def decide(broken: list[str], undecided: list[str]) -> Row:
    verdict = FAILED if broken else UNDECIDED if undecided else PASSED
    return {"verdict": verdict, "reasons": broken + undecided}


def worst(verdicts: Iterable[str]) -> str:
    return max(verdicts, key=(PASSED, UNDECIDED, FAILED).index)


def _application_failures(seen: Observations) -> Iterable[tuple[float, str]]:
    """Yield each failure of the application, after the time by which it had happened."""
    for history in (each for each in seen.histories if each["verdict"] == FAILED):
        at_s = min((anomaly["atSeconds"] for anomaly in history["anomalies"]), default=math.inf)
        yield from ((at_s, f"workload {history['name']}: {text}") for text in history["reasons"])
    for check in seen.checks:
        what, problem = f"check {check['name']}", check["lastProblem"] or "no result"
        is_down = check["heldAtEnd"] is False and "check" not in seen.crashed
        violation = check["violation"]
        at_s = violation["untilSeconds"] if violation else math.inf
        # A check that never held in its period, as after a loss of data, has no outage to measure.
        if violation and not (is_down and check["failures"] == check["answers"]):
            if limit_s := check["limitSeconds"]:
                violation = max([violation, *check["outages"]], key=lambda row: row["forSeconds"])
                extent = f"for at least {check['longestOutageSeconds']} s (limit: {limit_s:g} s)"
            else:
                extent = f"in {check['failures']} of {check['answers']} probes"
            yield at_s, f"{what} failed {extent}: {violation['problem']}"
        if is_down:
            yield at_s, f"{what} does not hold at the end: {problem}"
        for row in check["objectives"]:
            if row["met"] is False:
                amounts = (
                    f"{row['measured']:g} {row['unit']} (limit: {row['limit']:g} {row['unit']})"
                )
                yield math.inf, f"{what} has a {row['name']} of {amounts}"
    for text in (*filter(None, [seen.stopped]), *(seen.workloads or ())[:SHOWN]):
        yield math.inf, text


def _attribute(
    failures: Sequence[tuple[float, str]], side_effects: Sequence[tuple[float, str]]
) -> tuple[list[str], list[str]]:
    """Separate the application's own failures from those that raykube may have caused."""
    if not side_effects:
        return [text for _, text in failures], []
    since_s, cause = side_effects[0]
    excused = [text for at_s, text in failures if at_s >= since_s]
    if excused:
        excused.append(f"the cause may be raykube's own mechanism in {cause}")
    return [text for at_s, text in failures if at_s < since_s], excused


def _broken(experiment: Experiment, seen: Observations, figures: Row) -> Iterable[str]:
    if figures["lostWrites"]:
        first = _lost(seen)[0].since(seen.begun_s)
        yield f"{figures['lostWrites']} acknowledged writes are lost, first {first}"
    is_late = seen.whole_after_s is None or seen.whole_after_s > experiment.recovery_s
    if is_late and not seen.stopped:
        yield f"the cluster did not recover within {experiment.recovery_s:g} s after the last fault"
    yield from seen.differences
    yield from _unexpected_restarts(seen)


def objective(name: str, measured: float | None, limit: float, unit: str = "s") -> Row:
    """Build the result entry for one objective. `met` is None if there is no measurement."""
    met = None if measured is None else measured <= limit
    return {"name": name, "measured": measured, "limit": limit, "unit": unit, "met": met}


def _objectives(
    experiment: Experiment, seen: Observations, figures: Row
) -> Iterable[tuple[Row, str]]:
    """Compare each of the experiment's objectives, such as the longest outage, with its limit.

    Yields the entry for the result, and the message to report if the objective is missed.
    """
    calls = [call for call in seen.calls if not call.server]
    has_responses = any(call.outcome == "ok" for call in calls)
    for name, measured_s, limit_s in (
        ("longest outage", figures["longestOutageSeconds"] if calls else None,
         experiment.longest_outage_s),
        ("longest write outage", figures["longestWriteOutageSeconds"] if calls else None,
         experiment.longest_write_outage_s),
        ("slowest pod start", figures["slowestPodStartSeconds"] if seen.lives.starts else None,
         experiment.longest_pod_start_s),
        ("p99 latency", round(figures["p99Milliseconds"] / 1000, 4) if has_responses else None,
         experiment.p99_latency_s),
    ):  # fmt: skip
        if limit_s is not None:
            yield (
                objective(name, measured_s, limit_s),
                f"{name}: {measured_s} s (limit: {limit_s:g} s)",
            )


def _unexpected_restarts(seen: Observations) -> Iterable[str]:
    def hit_by(actions: frozenset[str]) -> set[str]:
        return {name for f in seen.faults if f["action"] in actions for name in f["targets"]}

    for name in sorted({*seen.restarted} - hit_by(ENDING)):
        yield f"{name} restarted, although no fault stopped it"
    if not hit_by(frozenset({"PowerOff", "SwitchOffHost"})):
        excused = {name.rpartition("/")[2] for name in hit_by(ENDING_CONTAINERS)}
        for name in sorted({*seen.lives.restarted} - excused)[:SHOWN]:
            yield f"a container of the load's pod {name} restarted, although no fault stopped it"


def _undecided(experiment: Experiment, seen: Observations) -> Iterable[str]:
    yield from seen.doubts()
    if experiment.load.clients and seen.writes is None:
        yield "failed to read the store, so it is unknown whether writes were lost"
    elif seen.workloads is None:
        yield "failed to read the store, so it is unknown whether the workloads recovered"
    if experiment.load.clients and not any(
        c.outcome == "ok" and c.verb in WRITES for c in seen.calls
    ):
        yield "no write was acknowledged"
    yield from [*filter(None, map(evidence.doubt, seen.faults))][:SHOWN]
    yield from [*coverage.leaks(seen.faults, seen.checks)][:SHOWN]
    yield from [*coverage.lifted_pauses(seen.faults)][:SHOWN]
    for history in (each for each in seen.histories if each["verdict"] == UNDECIDED):
        yield from (f"workload {history['name']}: {text}" for text in history["reasons"])
    started = {fault["place"] for fault in seen.faults}
    for fault in experiment.faults:
        if fault.place not in started and not (seen.interrupted or seen.stopped):
            yield f"{fault.place} ({fault.action}) did not start before the run ended"
    for check in seen.checks:
        yield from (f"check {check['name']} {text}" for text in check["doubts"])
        if not (check["doubts"] or (check["heldBefore"] and check["answers"])):
            yield f"check {check['name']} was not probed before and during the run"


def _figures(seen: Observations) -> Row:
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


def _lost(seen: Observations) -> list[Call]:
    """Return the acknowledged writes that are missing from the store's history.

    Whole writes are compared, because a store that loses a write reuses its revision.
    """
    written = {*(seen.writes or ())}
    acknowledged = (c for c in seen.calls if c.outcome == "ok" and c.verb in WRITES - {"delete"})
    return [c for c in acknowledged if Write(c.revision, c.name, c.value) not in written]


def _longest_outage_s(calls: Sequence[Call], seen: Observations) -> float:
    """Return the longest time in which no client got a response."""
    answered = sorted(call.returned_s for call in calls if call.outcome in ("ok", "refused"))
    moments = [seen.begun_s, *answered, max(seen.ended_s, seen.begun_s)]
    return max((b - a for a, b in pairwise(moments)), default=0.0)


def percentile(ordered: Sequence[float], percent: int) -> float:
    return ordered[min(len(ordered) - 1, len(ordered) * percent // 100)] if ordered else 0.0


def timeline(seen: Observations) -> list[Row]:
    """Return the number of responses and failures, and the p99 latency, for each second of the
    run.
    """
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
