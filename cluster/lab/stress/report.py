"""Renders the result of a stress test for a terminal and as HTML. This module does no I/O.

The results of kube-burner jobs and of older releases lack most of the optional parts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape
from operator import itemgetter

from cluster.lab.results import markup, report, summaries
from cluster.lab.results.chart import Chart
from cluster.lab.results.claims import FAILED
from cluster.lab.results.markup import Html, soft
from cluster.lab.results.report import table
from cluster.lab.stress import verdict
from cluster.lab.stress.curve import Curve, duration
from cluster.lab.stress.latencies import APPLICATION, OPERATOR, RAYKUBE
from cluster.lab.stress.records import Row

CURVES_MAX, COMPONENTS_SHOWN = 3, 5
_SUBJECTS = {
    APPLICATION: "your application", OPERATOR: "your operator", RAYKUBE: "raykube's control plane",
}  # fmt: skip
_COUNTS = {
    "objects": "objects created", "readyObjects": "became ready", "peakBacklog": "peak backlog",
    "requests": "requests", "failedRequests": "requests failed",
}  # fmt: skip
_COSTS = (
    ("operatorRequestsPerObject", "API requests per object", ""),
    ("operatorCpuMillisecondsPerObject", "CPU time per object", " ms"),
    ("operatorMegabytes", "peak memory", " MB"),
)
_LANES = (
    ("requestsPerSecond", "Requests", "per second", ""),
    ("readyPerSecond", "Reconciled", "objects per second", ""),
    ("failedPerSecond", "Failed requests", "per second", "bad"),
    ("backlog", "Backlog", "objects that are not ready", ""),
    ("p99Milliseconds", "p99 latency", "ms, by the time of the request", "late"),
)
_LEGEND = (
    "Orange is the p99 latency and blue the median, on a logarithmic scale. Each dot is a step: "
    "green if it passed, red if it failed, and brown if it was undecided. A step below the "
    "objective fails if its latency keeps growing."
)


def rows(result: Row) -> Iterator[tuple[str, str]]:
    """Yield the summary for a terminal, as pairs of a label and a value."""
    yield "verdict", result["verdict"]
    yield from (("", reason) for reason in result["reasons"])
    yield from (("warning", text) for text in result["warnings"])
    yield from _findings(result)
    for subject in result.get("subjects", ()):
        yield subject["name"], ", ".join(map(" ".join, _counts(subject)))
    if costs := [*_costs(result)]:
        yield "operator", ", ".join(map(" ".join, costs))
    for key, label, unit in verdict.cards(result):
        yield label, f"{result['figures'][key]:,}{unit}"
    for row in result["objectives"]:
        yield f"objective {summaries.objective_result(row)}", verdict.describe(row)
    for name, outcome, before, now, _ in _comparison(result):
        yield "baseline", f"{name}: {before} before, {now} now ({outcome})"


def page(result: Row) -> str:
    return report.document(result["experiment"], body(result))


def body(result: Row) -> str:
    """Return the report's HTML body, for a document that includes the style of experiments."""
    parts = [f"<p><b>{k.capitalize()}:</b> {escape(text)}</p>" for k, text in _findings(result)]
    if comparison := result.get("comparison"):
        head = ("Measurement", "Result", "Baseline", "This run", "Threshold")
        title = f"Compared with the run of {escape(comparison['started'])}"
        parts.append(table(title, head, _comparison(result)))
    parts += _search(result) if "limit" in result else ()
    for subject in result.get("subjects", ()):
        parts += _subject(result, subject)
    parts += _usage(result)
    others = [row for row in result["objectives"] if not row.get("of")]
    return report.body(result | {"objectives": others}, verdict.cards(result), Html("".join(parts)))


def _findings(result: Row) -> Iterator[tuple[str, str]]:
    if judged := result.get("judged"):
        yield "judged", "only " * (judged == [RAYKUBE]) + ", ".join(_SUBJECTS[s] for s in judged)
    if limit := result.get("limit"):
        low, high, unit = limit["passed"], limit["failed"], limit["unit"]
        last = {step["load"]: step["verdict"] for step in result["steps"]}
        if last.get(high) == FAILED:
            text = f"between {low:g} and {high:g} {unit}" if low else f"below {high:g} {unit}"
            yield "limit", f"{text}; at {high:g}, {limit['reasons'][0]}"
        else:
            yield "limit", f"at least {low:g} {unit}" if low else "unknown"
    if bottleneck := result.get("bottleneck"):
        yield "bottleneck", f"{bottleneck['name']} ({bottleneck['evidence']})"


def _counts(subject: Row) -> Iterator[tuple[str, str]]:
    return ((f"{subject[key]:,}", label) for key, label in _COUNTS.items() if key in subject)


def _costs(result: Row) -> Iterator[tuple[str, str]]:
    figures = result["figures"]
    return ((f"{figures[key]:,g}{unit}", label) for key, label, unit in _COSTS if key in figures)


def _comparison(result: Row) -> Iterator[Sequence[str]]:
    for row in result.get("comparison", {}).get("rows", ()):
        values = (f"{row[key]:g} {row['unit']}" for key in ("before", "now", "threshold"))
        yield row["name"], row["result"], *values


def _search(result: Row) -> Iterator[str]:
    """Plot the user's latencies and the missed ones, or else the one nearest to its limit."""
    limit, steps = result["limit"], result["steps"]
    curves: dict[str, list[Row]] = {}
    for step in steps:
        for row in (row for row in step["objectives"] if row.get("median")):
            point = row | {"load": step["load"], "verdict": step["verdict"]}
            curves.setdefault(row["name"], []).append(point)
    ranked = sorted(
        curves.values(), key=lambda ps: -max(p["measured"] / (p["limit"] or 1) for p in ps)
    )
    notable = [ps for ps in ranked if any(p["subject"] != RAYKUBE or not p["met"] for p in ps)]
    yield "<h2>Latency and load</h2>"
    for points in notable[:CURVES_MAX] or ranked[:1]:
        yield f"<h3>{escape(points[0]['name'])}</h3>{Curve(points, limit).html()}"
    yield soft(_LEGEND)
    cells = (
        (f"{s['atSeconds']:.0f} s", f"{s['load']:,g}", s["verdict"], "; ".join(s["reasons"]))
        for s in steps
    )
    yield table("Steps", ("At", "Load", "Result", "Cause"), cells)
    shown = f"{limit['passed'] or limit['failed']:g} {limit['unit']}"
    yield soft(f"The cards and objectives below describe the step with {shown}.")


def _subject(result: Row, subject: Row) -> Iterator[str]:
    name, series = subject["name"], result["series"][subject["name"]]
    objectives = [row for row in result["objectives"] if row.get("of") == name]
    latencies = (("median", "median latency"), ("measured", "p99 latency"))
    cards = [*_counts(subject)]
    cards += [(duration(value), label) for key, label in latencies if (value := objectives[0][key])]
    yield f"<h2>{escape(subject['subject'].capitalize())}: {escape(name)}</h2>"
    yield soft(subject["about"]) + markup.cards(*cards)
    yield Chart(result).plots(
        *((title, unit, series[key], kind) for key, title, unit, kind in _LANES if series.get(key))
    )
    head = ("Objective", "Result", "Measured", "Limit")
    yield table("Objectives", head, map(report.objective_cells, objectives))


def _usage(result: Row) -> Iterator[str]:
    limit = result.get("limit", {})
    usage = limit.get("usage") or result.get("usage")
    if not usage or not (usage["subjects"] or usage["components"]):
        return
    yield "<h2>Resource usage</h2>"
    yield markup.cards(*[(value, f"operator: {label}") for value, label in _costs(result)])
    busiest = sorted(usage["components"], key=itemgetter("cores"), reverse=True)[:COMPONENTS_SHOWN]
    cells = [
        (each["name"], each.get("of", RAYKUBE), f"{each['cores']:.2f}", f"{each['megabytes']:g} MB")
        for each in (*usage["subjects"], *busiest)
    ]
    cells += [(f"host {h['name']}", "", f"{h['busyPercent']} % busy", "") for h in usage["hosts"]]
    title = f"At {limit['failed']:g} {limit['unit']}" if limit.get("usage") else "Under load"
    yield table(title, ("Name", "Part of", "CPUs", "Peak memory"), cells)
