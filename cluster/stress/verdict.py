"""Evaluates the measurements of a stress test against its objectives, and gives a verdict.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from cluster.chaos.history import WRITES, Call
from cluster.chaos.verdict import Observations, Row, decide, objective, percentile, timeline
from cluster.stress import pod_tracker
from cluster.stress.pod_tracker import READY, PodTimes
from cluster.stress.profile import POD_START, PODS, ObjectSet

CARDS = (
    ("secondsUntilFull", "time to fill the cluster", " s"),
    ("podsStarted", "pods started", ""),
    ("podStartP99Seconds", "p99 pod startup latency", " s"),
    ("writeP99Seconds", "p99 write latency", " s"),
    ("readP99Seconds", "p99 read latency", " s"),
    ("listP99Seconds", "p99 list latency", " s"),
    ("requests", "requests", ""),
    ("failedRequests", "requests failed", ""),
    ("acknowledgedWrites", "writes of the experiment", ""),
    ("lostWrites", "writes lost", ""),
    ("longestOutageSeconds", "longest outage", " s"),
)


@dataclass
class Findings:
    """The observations of a run, other than its requests."""

    objectives: list[Row] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    """The reasons why the evidence is incomplete."""
    warnings: list[str] = field(default_factory=list)
    pods: Sequence[PodTimes] = ()
    steady_s: float | None = None
    """The start of the steady state, from which latencies count. None if it was never reached."""


def latencies(calls: Sequence[Call], verb: str, limit_s: float, ended_s: float) -> list[float]:
    """Return the latencies of the requests with this verb.

    A request that failed or did not finish is included only if it took longer than `limit_s`.
    """
    took = ((c, min(c.returned_s, ended_s) - c.invoked_s) for c in calls if c.verb == verb)
    return [took_s for call, took_s in took if call.outcome == "ok" or took_s > limit_s]


def p99(seconds: Sequence[float]) -> float | None:
    return round(percentile(sorted(seconds), 99), 3) if seconds else None


def set_objectives(
    spec: ObjectSet, calls: Sequence[Call], found: Findings, ended_s: float
) -> Iterator[Row]:
    """Evaluate the latency objectives of one object set.

    Kubernetes defines its objectives for the steady state, so requests made while the cluster was
    being filled are excluded.
    """
    steady_s = ended_s if found.steady_s is None else found.steady_s
    calls = [call for call in calls if call.invoked_s >= steady_s]
    prefix = "" if spec.name == PODS else f"{spec.name}: "
    for what, limit_s in spec.p99_s.items():
        if what == POD_START:
            pods = [p for p in _steady_pods(found) if p.group == spec.name]
            seconds = pod_tracker.samples(pods, READY, limit_s, ended_s)
            yield objective(f"{prefix}p99 pod startup latency", p99(seconds), limit_s)
        else:
            seconds = latencies(calls, what, limit_s, ended_s)
            yield objective(f"{prefix}p99 {what} latency", p99(seconds), limit_s)


def _steady_pods(found: Findings) -> list[PodTimes]:
    """Return the pods created in the steady state, and earlier pods that never became Ready."""
    if (steady_s := found.steady_s) is None:
        return []
    return [p for p in found.pods if p.created_s >= steady_s or READY not in p.latencies_s]


def failed(calls: Sequence[Call]) -> list[Call]:
    return [call for call in calls if call.outcome in ("failed", "unknown")]


def judge(seen: Observations, found: Findings, failed_percent: float) -> Row:
    """Decide the verdict, and return a result in the same format as `chaos.verdict.judge`."""
    broken = [
        f"{row['name']}: {row['measured']:g} s (limit: {row['limit']:g} s)"
        for row in found.objectives
        if row["met"] is False
    ]
    bad = failed(seen.calls)
    percent = float(f"{100 * len(bad) / len(seen.calls):.3g}") if seen.calls else None
    objectives = [*found.objectives, objective("failed requests", percent, failed_percent, "%")]
    if objectives[-1]["met"] is False:
        first = f"{bad[0].verb} {bad[0].name}: {bad[0].detail}"
        broken.append(f"{len(bad)} of {len(seen.calls)} requests failed, first {first}")
    doubts = [*seen.doubts(), *found.doubts]
    if unmeasured := [row["name"] for row in objectives if row["met"] is None]:
        doubts.append(f"objectives without a sample: {', '.join(unmeasured)}")
    return {
        **decide([*found.failures, *broken], doubts),
        "warnings": found.warnings,
        "figures": _figures(seen, found),
        "objectives": objectives,
        "fillSeconds": max(0, round((found.steady_s or seen.ended_s) - seen.begun_s, 1)),
        "faults": [], "leaders": [], "checks": [], "timeline": timeline(seen),
    }  # fmt: skip


def cards(result: Row) -> list[tuple[str, str, str]]:
    """Return the report's summary cards, omitting those that have no measurement."""
    return [card for card in CARDS if result["figures"].get(card[0]) is not None]


def _figures(seen: Observations, found: Findings) -> Row:
    steady_s = seen.ended_s if found.steady_s is None else found.steady_s
    calls = [call for call in seen.calls if call.invoked_s >= steady_s and call.outcome == "ok"]

    def p99_of(*verbs: str) -> float | None:
        return p99([call.returned_s - call.invoked_s for call in calls if call.verb in verbs])

    starts_s = [pod.latencies_s[READY] for pod in _steady_pods(found) if READY in pod.latencies_s]
    return {
        "seconds": round(max(seen.ended_s - seen.begun_s, 0.1), 1),
        "requests": len(seen.calls),
        "failedRequests": len(failed(seen.calls)),
        "podsStarted": sum(READY in pod.latencies_s for pod in found.pods),
        "podStartP99Seconds": p99(starts_s),
        "writeP99Seconds": p99_of(*WRITES),
        "readP99Seconds": p99_of("get"),
        "listP99Seconds": p99_of("list"),
    }
