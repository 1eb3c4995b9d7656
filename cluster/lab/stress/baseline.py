"""Compares a stress test with an earlier run of the same load. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from statistics import median

from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED, worst
from cluster.lab.results.records import Verdict
from cluster.lab.stress.latencies import RAYKUBE
from cluster.lab.stress.records import Row

MARGIN, MARGIN_S, WINDOWS_MIN = 1.25, 0.005, 3
LIMIT_MARGIN = 0.95
"""Two searches can disagree by one step, so their intervals must be this far apart."""
REGRESSED, HELD = "regressed", "no regression"


def mismatch(baseline: Row, load: Row) -> str:
    """Return why a result cannot be the baseline of a run with this load, or ""."""
    if "load" not in baseline:
        return "it is not a result of a stress profile, or an older release has written it"
    if baseline["verdict"] == UNDECIDED:
        return "its verdict is Undecided"
    for name in baseline["load"] | load:
        if (before := baseline["load"].get(name)) != load.get(name):
            return f"its load differs: {name} was {before}, and is now {load.get(name)}"
    return ""


def compared(result: Row, baseline: Row) -> Row:
    """Add the comparison to a result. A regression fails the run."""
    if result["verdict"] == UNDECIDED:
        return result
    rows = [*(_limits if "limit" in result else _measurements)(result, baseline)]
    reasons = [
        f"{row['name']} regressed from {row['before']:g} to {row['now']:g} {row['unit']}"
        for row in rows
        if row["result"] == REGRESSED
    ]
    verdicts: list[Verdict] = [result["verdict"], FAILED if reasons else PASSED]
    if not any(row["result"] in (REGRESSED, HELD) for row in rows):
        verdicts.append(UNDECIDED)
        reasons.append("the comparison with the baseline is inconclusive; raise --duration")
    return result | {
        "verdict": worst(verdicts),
        "reasons": [*result["reasons"], *reasons],
        "warnings": result["warnings"]
        + [
            f"{row['name']} was above the baseline's noise, but only in a part of the run"
            for row in rows
            if row["unit"] == "s" and row["result"] == HELD and row["now"] > row["threshold"]
        ],
        "comparison": {"started": baseline["started"], "rows": rows},
    }


def _row(name: str, unit: str, before: float, now: float, threshold: float, result: str) -> Row:
    values = {"before": before, "now": now, "threshold": float(f"{threshold:.3g}")}
    return {"name": name, "unit": unit, **values, "result": result}


def _limits(result: Row, baseline: Row) -> Iterator[Row]:
    limit, before = result["limit"], baseline["limit"]["passed"]
    if before and limit["failed"]:
        threshold = LIMIT_MARGIN * before
        outcome = REGRESSED if limit["failed"] < threshold else HELD
        yield _row("the limit", limit["unit"], before, limit["passed"] or 0, threshold, outcome)


def _measurements(result: Row, baseline: Row) -> Iterator[Row]:
    earlier = {row["name"]: row for row in baseline["objectives"] if row.get("windows")}
    rows = [row for row in result["objectives"] if row.get("windows") and row["name"] in earlier]
    # A test of the user's program must not fail because raykube was slower.
    for row in [row for row in rows if row["subject"] != RAYKUBE] or rows:
        before = earlier[row["name"]]
        threshold_s = MARGIN * max(before["windows"]) + MARGIN_S
        if min(len(row["windows"]), len(before["windows"])) < WINDOWS_MIN:
            outcome = "too few samples"
        elif median(row["windows"]) > threshold_s:
            outcome = REGRESSED
        else:
            outcome = HELD
        yield _row(row["name"], "s", before["measured"], row["measured"], threshold_s, outcome)
    old, new = (each["figures"].get("operatorRequestsPerObject") for each in (baseline, result))
    if old and new:
        outcome = REGRESSED if new > MARGIN * old else HELD
        yield _row("API requests of the operator", "per object", old, new, MARGIN * old, outcome)
