"""Evaluates the measurements of a stress test against its objectives, and gives a verdict.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import cast

from cluster.lab.agent.open_loop import TIMEOUT
from cluster.lab.chaos.load.history import WRITES, Call
from cluster.lab.chaos.observations import Observations, timeline
from cluster.lab.results.claims import (
    Claim,
    Counterexample,
    judgement,
    objective,
    objective_claim,
)
from cluster.lab.results.effects import listed
from cluster.lab.results.records import (
    ClaimRecord,
    Figures,
    Objective,
    PodSample,
)
from cluster.lab.stress import pod_tracker
from cluster.lab.stress.latencies import RAYKUBE, p99, sampled_objective
from cluster.lab.stress.pod_tracker import READY, PodTimes
from cluster.lab.stress.profile import POD_START, PODS, ObjectSet
from cluster.lab.stress.records import (
    StressJudgement,
)

COMPLETE = "the run was complete"
GROWTH_PERCENT_MAX = 5.0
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
    ("lostWrites", "API writes lost", ""),
    ("longestOutageSeconds", "longest API outage", " s"),
)


@dataclass
class Findings:
    """The observations of a run, other than its requests."""

    objectives: list[Objective] = field(default_factory=list)
    claims: list[Claim] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    doubts: list[str] = field(default_factory=list)
    """The reasons why the evidence is incomplete."""
    warnings: list[str] = field(default_factory=list)
    pods: Sequence[PodTimes] = ()
    steady_s: float | None = None
    """The start of the steady state, from which latencies count. None if it was never reached."""


def request_objective(
    prefix: str, calls: Sequence[Call], verb: str, limit_s: float, ended_s: float
) -> Objective:
    """Evaluate the latency of the requests with this verb.

    A request that failed or did not finish is included only if it took longer than `limit_s`.
    """
    took = ((c, min(c.returned_s, ended_s) - c.invoked_s) for c in calls if c.verb == verb)
    samples = [(c.invoked_s, took_s) for c, took_s in took if c.outcome == "ok" or took_s > limit_s]
    return sampled_objective(f"{prefix}p99 {verb} latency", RAYKUBE, limit_s, samples)


def set_objectives(
    spec: ObjectSet, calls: Sequence[Call], found: Findings, ended_s: float
) -> Iterator[Objective]:
    """Evaluate the latency objectives of one object set.

    Kubernetes defines its objectives for the steady state, so requests made while the cluster was
    being filled are excluded.
    """
    steady_s = ended_s if found.steady_s is None else found.steady_s
    calls = [call for call in calls if call.invoked_s >= steady_s]
    prefix = "" if spec.name == PODS else f"{spec.name}: "
    for what, limit_s in spec.p99_s.items():
        if what == POD_START:
            samples = [
                (pod.created_s, latency_s)
                for pod in _steady_pods(found)
                if pod.group == spec.name
                for latency_s in pod_tracker.samples([pod], READY, limit_s, ended_s)
            ]
            yield sampled_objective(f"{prefix}p99 pod startup latency", RAYKUBE, limit_s, samples)
        else:
            yield request_objective(prefix, calls, what, limit_s, ended_s)


def growing_backlogs(objectives: Sequence[Objective]) -> Iterator[Objective]:
    """Yield a missed objective for each latency that grows so that a longer run would fail."""
    for row in objectives:
        if row["met"] and (row.get("growthPercent") or 0) > GROWTH_PERCENT_MAX:
            name = f"{row['name'].replace('p99 ', '')} growth"
            growth = objective(name, row["growthPercent"], GROWTH_PERCENT_MAX, "%")
            yield growth | {"subject": row["subject"], "of": row.get("of")}


def describe(row: Objective) -> str:
    """Describe the measurement and the limit of an objective."""
    value = "" if row["measured"] is None else f"{row['measured']:g} {row['unit']} "
    error = f", first: {row['firstError']}" if row.get("firstError") else ""
    if errors := row.get("errors"):
        error = "".join(f"; {count:,} times: {cause}" for cause, count in [*errors.items()][:5])
    if pods := row.get("pods"):
        error += f"; in a sample of each pod after the load, {_describe_samples(pods)}"
    return f"{row['name']}: {value}(limit: {row['limit']:g} {row['unit']}){error}"


def _describe_samples(pods: Sequence[PodSample]) -> str:
    failing = [
        f"{each['pod']} ({each['failedRequests']} of {each['requests']})"
        for each in pods
        if each["failedRequests"]
    ]
    if not failing:
        return f"none of {len(pods)} pods failed a request"
    return f"{len(failing)} of {len(pods)} pods failed requests: {listed(failing)}"


def _steady_pods(found: Findings) -> list[PodTimes]:
    """Return the pods created in the steady state, and earlier pods that never became Ready."""
    if (steady_s := found.steady_s) is None:
        return []
    pods = (pod for pod in found.pods if (pod.deleted_s or steady_s) >= steady_s)
    return [pod for pod in pods if pod.created_s >= steady_s or READY not in pod.latencies_s]


def failed(calls: Sequence[Call]) -> list[Call]:
    return [call for call in calls if call.outcome in ("failed", "unknown")]


def judge(seen: Observations, found: Findings, failed_percent: float) -> StressJudgement:
    """Judge the claims of one load. A miss that a starved host explains leaves it Undecided."""
    objectives = [*found.objectives]
    claims = [*found.claims, *map(_objective_claim, objectives)]
    if seen.calls or not objectives:
        bad = failed(seen.calls)
        percent = float(f"{100 * len(bad) / len(seen.calls):.3g}") if seen.calls else None
        objectives.append(objective("failed requests", percent, failed_percent, "%"))
        text = f"{len(bad)} of {len(seen.calls)} requests failed"
        text += f", first {bad[0].verb} {bad[0].name}: {bad[0].detail}" if bad else ""
        claims.append(_objective_claim(objectives[-1], text))
    for row in objectives:
        row.setdefault("subject", RAYKUBE)
    failures = [*map(Counterexample, found.failures)]
    evidence = f"it ran for {seen.ended_s - seen.begun_s:.0f} s"
    claims.insert(0, Claim(COMPLETE, evidence, failures, [*seen.doubts(), *found.doubts]))

    def starvation(failure: Counterexample) -> str:
        return seen.host.explain(replace(failure, start_s=found.steady_s or seen.begun_s))

    return {
        **cast(StressJudgement, judgement(claim.excused(starvation) for claim in claims)),
        "judged": sorted({row["subject"] for row in objectives if row["met"] is not None}),
        "interrupted": seen.interrupted,
        "hasLoad": bool(seen.calls),
        "warnings": found.warnings,
        "figures": _figures(seen, found),
        "objectives": objectives,
        "fillSeconds": max(0, round((found.steady_s or seen.ended_s) - seen.begun_s, 1)),
        "timeline": timeline(seen),
    }


def _objective_claim(row: Objective, text: str = "") -> Claim:
    claim, text = objective_claim(row), text or describe(row)
    if row["measured"] is None or row["met"]:
        return claim
    if row["met"] is None:  # The miss has another possible cause, which its own claim names.
        return replace(claim, doubts=[text])
    errors = row.get("errors")
    are_timeouts = errors and all(cause.startswith(TIMEOUT) for cause in errors)
    is_slowness = are_timeouts or row["name"].endswith(" growth")
    excess = 1 if is_slowness else claim.counterexamples[0].excess
    return replace(claim, counterexamples=[Counterexample(text, excess=excess)])


def prefixed(part: str, claims: Iterable[ClaimRecord]) -> Iterator[ClaimRecord]:
    """Name the part of the run that the claims are about, also in their reasons."""
    for claim in claims:
        prefix = "" if claim["state"] == "proved" else f"{part}: "
        evidence = [prefix + text for text in claim["evidence"]]
        yield claim | {"claim": f"{part}: {claim['claim']}", "evidence": evidence}


def cards(result: StressJudgement) -> list[tuple[str, str, str]]:
    """Return the report's summary cards, omitting those that have no measurement."""
    figures = result["figures"] if result.get("hasLoad", True) else {}
    return [card for card in CARDS if figures.get(card[0]) is not None]


def _figures(seen: Observations, found: Findings) -> Figures:
    steady_s = seen.ended_s if found.steady_s is None else found.steady_s
    calls = [call for call in seen.calls if call.invoked_s >= steady_s and call.outcome == "ok"]

    def p99_of(*verbs: str) -> float | None:
        return p99([call.returned_s - call.invoked_s for call in calls if call.verb in verbs])

    starts_s = [pod.latencies_s[READY] for pod in _steady_pods(found) if READY in pod.latencies_s]
    return {
        "seconds": round(max(seen.ended_s - seen.begun_s, 0.1), 1),
        "hostSlowdown": round(seen.host.slowdown(steady_s, seen.ended_s), 1),
        "requests": len(seen.calls),
        "failedRequests": len(failed(seen.calls)),
        "podsStarted": sum(READY in pod.latencies_s for pod in found.pods),
        "podStartP99Seconds": p99(starts_s),
        "writeP99Seconds": p99_of(*WRITES),
        "readP99Seconds": p99_of("get"),
        "listP99Seconds": p99_of("list"),
    }
