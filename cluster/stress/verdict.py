"""Judges a stress test by its profile. Pure.

Latencies count in the steady state only, for which Kubernetes states its objectives.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cluster.chaos.verdict import Observed, Row, decide, objective, percentile, timeline
from cluster.stress.load import Load, Plan
from cluster.stress.profile import POD_START, Profile

VERBS = ("create", "delete", "get", "list")
Took = dict[str, list[float]]
"""Seconds, by verb and for POD_START."""


def judge(plan: Plan, profile: Profile, load: Load, seen: Observed) -> Row:
    """As `chaos.verdict.judge`."""
    took = _took(profile, load, seen.ended_s)
    objectives = [*_latencies(profile, took), _failures(profile, load)]
    broken = [reason for row, reason in objectives if not row["met"]]
    return {
        **decide(broken, [*_undecided(plan, load, seen)]),
        "figures": _figures(load, seen, took),
        "objectives": [row for row, _ in objectives],
        "plan": {
            "pods": plan.pods, "churnPerSecond": plan.churn_per_s, "watchers": plan.watchers,
            "durationSeconds": plan.duration_s,
        },
        "faults": [], "leaders": [], "checks": [], "timeline": timeline(seen),
    }  # fmt: skip


def _took(profile: Profile, load: Load, ended_s: float) -> Took:
    """What never ended counts too, if it was waited for longer than its limit."""
    if load.full_s is None:
        return {what: [] for what in profile.p99_s}
    overdue = [wait_s for wait_s in load.waits_s(ended_s) if wait_s > profile.p99_s[POD_START]]
    took: Took = {verb: [] for verb in VERBS} | {POD_START: [*load.starts_s, *overdue]}
    for call in load.calls:
        took_s = min(call.returned_s, ended_s) - call.invoked_s
        counts = call.outcome == "ok" or took_s > profile.p99_s[call.verb]
        if counts and call.invoked_s >= load.full_s:
            took[call.verb].append(took_s)
    return took


def _latencies(profile: Profile, took: Took) -> Iterator[tuple[Row, str]]:
    """Objectives, each with the words that tell a miss."""
    for what, seconds in took.items():
        if (p99_s := _p99(seconds)) is not None:
            name = "starts of pods" if what == POD_START else f"{what} requests"
            limit_s = profile.p99_s[what]
            miss = f"99 of 100 {name} took up to {p99_s:.2f} s; {limit_s:g} s are the objective"
            yield objective(f"{name}, p99", p99_s, limit_s), miss


def _failures(profile: Profile, load: Load) -> tuple[Row, str]:
    failed = load.failed
    percent = float(f"{100 * len(failed) / max(1, len(load.calls)):.3g}")
    miss = f"{len(failed)} requests failed, the last one: {failed[-1].detail}" if failed else ""
    return objective("failed requests", percent, profile.failed_percent, "%"), miss


def _undecided(plan: Plan, load: Load, seen: Observed) -> Iterator[str]:
    yield from seen.doubts()
    if plan.churn_per_s and not load.starts_s:
        yield "no pod was seen to start"


def _figures(load: Load, seen: Observed, took: Took) -> Row:
    seconds = max(seen.ended_s - seen.begun_s, 0.1)
    return {
        "seconds": round(seconds, 1),
        "requests": len(load.calls),
        "failedRequests": len(load.failed),
        "secondsUntilFull": round(load.full_s - seen.begun_s, 1) if load.full_s else None,
        "podsStarted": load.started,
        "podStartP99Seconds": _p99(took[POD_START]),
        "writeP99Seconds": _p99([*took["create"], *took["delete"]]),
        "readP99Seconds": _p99(took["get"]),
        "listP99Seconds": _p99(took["list"]),
        "watchedMegabytesPerSecond": round(load.received_bytes / seconds / 1e6, 2),
    }


def _p99(seconds: Sequence[float]) -> float | None:
    return round(percentile(sorted(seconds), 99), 3) if seconds else None
