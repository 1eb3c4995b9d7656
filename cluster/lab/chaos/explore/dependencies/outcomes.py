"""Reads the effect on users and the recovery time from a result. This module does no I/O."""

from __future__ import annotations

import statistics
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Literal, TypedDict

from cluster.lab.chaos.explore.dependencies.cases import USERS
from cluster.lab.results import effects
from cluster.lab.results.claims import FAILED, PASSED, Claim, Counterexample
from cluster.lab.results.health import Aspect
from cluster.lab.results.records import CheckRecord, Decision, Result, Verdict

Effect = Literal["none", "slow", "errors", "timeouts", "not ready", "unknown"]
OBJECTS_RECOVERED = "workload objects recovered"
SLOWDOWN_MIN_S = 0.1
"""Responses are slow if they take this much longer than before the fault, and twice as long."""
DATA_NOT_TESTED = "data safety: no workload wrote and read data, so a lost write would go unnoticed"
USERS_NOT_TESTED = (
    "requests of users: only health checks were watched; pass --url or, for a service without"
    " HTTP, add a workload to a saved trial"
)


class Outcome(TypedDict):
    verdict: Verdict
    reasons: list[str]
    warnings: list[str]
    run: str
    effect: Effect
    outageSeconds: float
    """The time in which any check of the users failed or hung."""
    outages: int
    latencySeconds: float | None
    """The median of each second's slowest response during the fault."""
    recovered: bool | None
    recoverySeconds: float | None
    """From the end of the fault to the last outage's end, or without recovery to the run's end."""


class Cell(TypedDict):
    """One dependency against one fault."""

    dependency: str
    usedBy: list[str]
    fault: str
    description: str
    outcome: Outcome | None
    notTested: str
    """The reason why there is no outcome."""
    isDue: bool
    """Whether the exploration is incomplete without an outcome."""
    file: str
    replay: str
    reproduced: int
    """The number of repeats that failed, and recovered or not as the first trial did."""
    repeats: int
    deviations: list[Outcome | None]
    """The outcomes of the other repeats. None means that the dependency had no client."""


class Summary(Decision):
    application: str
    command: str
    seed: int
    seconds: int
    maxOutageSeconds: float
    stableForSeconds: float
    checks: list[str]
    cells: list[Cell]
    leftOut: dict[str, str]
    notTested: list[str]
    report: str


def outcome(result: Result, *, has_urls: bool) -> Outcome:
    measured = Outcome(
        verdict=result["verdict"],
        reasons=result["reasons"],
        warnings=result["warnings"],
        run=result["run"],
        effect="unknown",
        outageSeconds=0.0,
        outages=0,
        latencySeconds=None,
        recovered=None,
        recoverySeconds=None,
    )
    checks = [check for check in result["checks"] if not check["atEnd"]]
    faults = [fault for fault in result["faults"] if fault["targets"]]
    if not (faults and checks and all(check["answers"] for check in checks)):
        return measured
    [fault] = faults
    start_s = fault["atSeconds"] + fault["injectionSeconds"]
    end_s = start_s + fault["forSeconds"]
    outages = [outage for check in checks for outage in check["outages"]]
    periods = effects.union((each["atSeconds"], each["untilSeconds"]) for each in outages)
    if not (periods or fault["tookEffect"]):  # A fault that hit nothing shows no tolerance.
        return measured
    measured["outageSeconds"] = round(sum(until_s - at_s for at_s, until_s in periods), 1)
    measured["outages"] = len(periods)
    measured["effect"] = _effect(checks) if has_urls else "not ready" if periods else "none"
    if has_urls and (slowed := [*_slowed_latencies_s(checks, start_s, end_s)]):
        measured["latencySeconds"] = round(max(slowed), 2)
        measured["effect"] = "slow" if measured["effect"] == "none" else measured["effect"]
    measured["recovered"] = _has_recovered(result)
    if measured["recovered"] is False:
        measured["recoverySeconds"] = round((result["figures"]["seconds"] or 0) - end_s, 1)
    elif measured["recovered"]:
        last_s = max([end_s, *(until_s for _, until_s in periods)])
        measured["recoverySeconds"] = round(last_s - end_s, 1)
    return measured


def _has_recovered(result: Result) -> bool | None:
    """Return whether the checks and the pods have recovered, or None without evidence."""
    held = [check["heldAtEnd"] for check in result["checks"]]
    states = {claim["claim"]: claim["state"] for claim in result["claims"]}
    of_pods = [states.get(OBJECTS_RECOVERED, "unproved")]
    # A bystander that has crashed refutes the claim about restarts too. If the pods then stayed
    # ready, that was a weak point but not a crash loop.
    if state := states.get(Aspect.READINESS.value) or states.get(Aspect.RESTARTS.value):
        of_pods.append(state)
    if False in held or "refuted" in of_pods:
        return False
    return True if all(held) and "unproved" not in of_pods else None


def _effect(checks: Sequence[CheckRecord]) -> Effect:
    # A timeout lasts as long as many quick errors, so the two are compared by time.
    timeouts_s = sum(c["timeouts"] * (c["limitSeconds"] or 0) for c in checks)
    errors_s = sum((c["failures"] - c["timeouts"]) * c["everySeconds"] for c in checks)
    if timeouts_s or errors_s:
        return "timeouts" if timeouts_s > errors_s else "errors"
    return "slow" if any(check["outages"] for check in checks) else "none"


def _slowed_latencies_s(
    checks: Sequence[CheckRecord], start_s: float, end_s: float
) -> Iterator[float]:
    for check in checks:
        samples = [(second, ms / 1000) for second, ms in check["slowestMilliseconds"]]
        before = [latency_s for second, latency_s in samples if second + 1 <= start_s]
        during = [latency_s for second, latency_s in samples if start_s <= second + 0.5 < end_s]
        if before and during:
            usual_s, latency_s = min(before), statistics.median(during)
            if latency_s > max(2 * usual_s, usual_s + SLOWDOWN_MIN_S):
                yield latency_s


def record_repeat(cell: Cell, repeated: Outcome | None) -> None:
    first = cell["outcome"]
    cell["repeats"] += 1
    if first and repeated and _is_same_failure(first, repeated):
        cell["reproduced"] += 1
    else:
        cell["deviations"].append(repeated)


def _is_same_failure(first: Outcome, repeated: Outcome) -> bool:
    return repeated["verdict"] == FAILED and repeated["recovered"] == first["recovered"]


def describe_repeats(cell: Cell) -> str:
    """Return how many repeats failed in the same way, and what happened in the others."""
    if not cell["repeats"]:
        return ""
    counts = Counter(map(describe_deviation, cell["deviations"]))
    others = (f"{count} {text}" for text, count in counts.items())
    return "; ".join([f"{cell['reproduced']} of {cell['repeats']}", *others])


def describe_deviation(repeated: Outcome | None) -> str:
    if repeated is None:
        return "had no connection to test"
    if repeated["verdict"] == PASSED:
        return "passed"
    if repeated["verdict"] != FAILED:
        return "had no verdict"
    if repeated["recovered"] is None:
        return "failed with unknown recovery"
    return "failed but recovered" if repeated["recovered"] else "failed and did not recover"


def describe_effect(measured: Outcome) -> str:
    match measured["effect"]:
        case "none":
            return "none observed"  # The checks can miss a short outage or a dropped connection.
        case "unknown":
            return "unknown"
        case "slow" if measured["latencySeconds"]:
            return f"slow: {measured['latencySeconds']:g} s per request"
        case effect if measured["outages"] > 1:
            return f"{effect} for {measured['outageSeconds']:g} s in {measured['outages']} outages"
        case effect:
            return f"{effect} for {measured['outageSeconds']:g} s"


def describe_recovery(measured: Outcome) -> str:
    seconds = measured["recoverySeconds"]
    if seconds is None:
        return "unknown"
    return f"{seconds:g} s" if measured["recovered"] else f"not within {seconds:.0f} s"


def weaknesses(cells: Sequence[Cell]) -> list[tuple[Cell, Outcome]]:
    """Return the failed cells. Those without recovery come first, and then the longest outages."""
    failed = [(c, c["outcome"]) for c in cells if c["outcome"] and _has_failed(c)]
    return sorted(failed, key=lambda p: (p[1]["recovered"] is not False, -p[1]["outageSeconds"]))


def _has_failed(cell: Cell) -> bool:
    return cell["outcome"] is not None and cell["outcome"]["verdict"] == FAILED


def warnings(cells: Sequence[Cell]) -> Iterator[str]:
    """Yield the warnings of the trials that passed, and one for each unnoticed dependency."""
    for cell in cells:
        measured = cell["outcome"]
        if measured and measured["verdict"] == PASSED:
            for text in measured["warnings"]:
                yield f"{cell['dependency']}, {cell['fault']}: {text}"
    for name in _unnoticed_dependencies(cells):
        yield f"no check noticed any fault of {name}; make sure that a --url needs it"


def _unnoticed_dependencies(cells: Sequence[Cell]) -> Iterator[str]:
    by_dependency: dict[str, list[Outcome]] = {}
    for cell in cells:
        # A check certainly uses a dependency that serves the users.
        if cell["outcome"] and USERS not in cell["usedBy"]:
            by_dependency.setdefault(cell["dependency"], []).append(cell["outcome"])
    for name, trials in by_dependency.items():
        if all(each["effect"] == "none" and each["verdict"] != FAILED for each in trials):
            yield name


def claims(cells: Sequence[Cell], doubts: Sequence[str]) -> Iterator[Claim]:
    """Yield a claim for each case that was due, and one about the exploration itself."""
    for cell in cells:
        statement = f"the checks hold when {cell['description']}"
        subject = f"{cell['dependency']}, {cell['fault']}"
        measured = cell["outcome"]
        if measured is None:
            if cell["isDue"]:
                yield Claim(statement, doubts=[f"{subject}: {cell['notTested']}"])
            continue
        reasons = [f"{subject}: {reason}" for reason in measured["reasons"]]
        if measured["verdict"] == PASSED:
            evidence = f"effect: {describe_effect(measured)}; run {measured['run']}"
            yield Claim(statement, evidence)
        elif measured["verdict"] == FAILED:
            yield Claim(statement, counterexamples=[*map(Counterexample, reasons[:1])])
        else:
            # The first reason can be a failure, which the second excuses, as on a starved host.
            yield Claim(statement, doubts=reasons[:2])
    count = sum(cell["outcome"] is not None for cell in cells)
    missing = [] if count or doubts else ["no fault could be tried"]
    evidence = f"{count} faults were tried"
    yield Claim("the exploration was complete", evidence, doubts=[*doubts, *missing])
