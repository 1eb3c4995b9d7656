"""Renders a result as one self-contained HTML page. All text is escaped.

This module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from importlib import resources
from string import Template

from cluster.lab.results import comparison, drawing, effects, markup, summaries
from cluster.lab.results.chart import Chart, leader_changes
from cluster.lab.results.markup import Content, Html, bullets, cards, folded, join, soft, tag
from cluster.lab.results.records import (
    CheckRecord,
    ClaimRecord,
    Decision,
    EventRecord,
    FaultRecord,
    LogRecord,
    Objective,
    Result,
    Timeline,
)

Cards = Sequence[tuple[str, str, str]]
"""The key of a measurement in the result, its label and its unit."""
CARDS: Cards = (
    ("acknowledgedWrites", "API writes acknowledged", ""),
    ("lostWrites", "API writes lost", ""),
    ("wrongAnswers", "wrong responses", ""),
    ("longestOutageSeconds", "longest API outage", " s"),
    ("p99Milliseconds", "p99 API latency", " ms"),
    ("wholeAgainAfterSeconds", "recovery time of components", " s"),
)
ROWS_MAX, ROWS_OPEN = 1000, 12
FILL = "Hatched periods, such as the filling of the cluster, do not count for latency limits."
LEGEND = (
    "A check's strip is green while its probes succeed, red while they fail or hang, and grey "
    "where no probe shows the state. The bars above it are the slowest successful probe of each "
    "second. Shading marks the faults."
)
LOAD = (
    "These numbers describe the requests that raykube itself sent to the API servers during the "
    "run. They say nothing about your application."
)


def page(result: Result) -> str:
    """Return the HTML report of an experiment."""
    return document(result["experiment"], body(result))


def body(result: Result, figures: Cards | None = None, first: Content = None) -> Html:
    """Return the report's HTML body, for embedding in a document that includes `style`.

    A stress test passes the `figures` for its cards, and the sections that come `first`.
    """
    if figures is None:
        sections = _application(result), _load(result, LOAD, CARDS)
    else:
        note = FILL if result.get("fillSeconds") else ""
        sections = _load(result, note, figures), _application(result)
    return join(_verdict(result), first, sections, tag("h2", "How to repeat it"), _origin(result))


def progress_body(progress: Timeline) -> Html:
    """Return the charts and tables of a run that is still in progress."""
    load = (tag("h2", "Load"), Chart(progress).load()) if progress["hasLoad"] else None
    return join(_application(progress), load)


def comparison_page(one: Result, other: Result) -> str:
    return document("Two runs compared", comparison_body(one, other))


def comparison_body(one: Result, other: Result) -> Html:
    def run(result: Result) -> Iterator[Content]:
        yield tag("h2", result["experiment"]), _verdict(result)
        if result["faults"] or result["checks"]:
            yield Chart(result).application()
        if result.get("hasLoad", True):
            yield Chart(result).load()
        yield _origin(result)

    head, *rows = comparison.table(one, other)
    return join(table("Measurements", head, rows), run(one), run(other))


def style() -> str:
    files = (resources.files(__package__) / name for name in ("report.css", "drawing.css"))
    return "".join(file.read_text(encoding="utf-8") for file in files)


def _application(result: Timeline) -> Iterator[Content]:
    checks, faults, histories = result["checks"], result["faults"], result.get("histories", [])
    probed = [check for check in checks if check["answers"]]
    yield map(drawing.html, histories)
    if probed or faults or histories:
        yield tag("h2", "Application and faults" if checks or histories else "Faults")
        if probed:
            yield cards(*_application_cards(probed))
        yield Chart(result).application()
        if probed:
            yield soft(LEGEND)
        elif not (checks or histories):
            yield soft("The experiment has no checks of an application.")
    head = ("Check", "Result", "Longest outage", "Limit", "Failed probes", "Last problem")
    yield table("Checks", head, map(_check, checks))
    goals = ((c["name"], *objective_cells(row)) for c in checks for row in c.get("objectives", ()))
    yield table(
        "Objectives of checks", ("Check", "Objective", "Result", "Measured", "Limit"), goals
    )
    head = ("At", "Action", "Targets", "Settings", "For", "Evidence")
    yield table("Faults", head, map(_fault, faults), ROWS_OPEN)
    yield from _logs(result)
    leaders = (
        EventRecord(
            atSeconds=row["atSeconds"],
            object=row["name"],
            reason="NewLeader",
            message="",
            type="Normal",
            namespace="",
        )
        for row in leader_changes(result)
    )
    events = sorted([*result.get("events", ()), *leaders], key=lambda row: row["atSeconds"])
    yield table("Events", ("At", "Object", "Reason", "Message"), map(_event, events), ROWS_OPEN)
    if omitted := result.get("omittedEvents"):
        yield soft(f"{omitted:,} later events were not recorded.")


def _logs(result: Timeline) -> Iterator[Content]:
    lines, head = result.get("logs", ()), ("At", "Container", "Line")
    notable = [line for line in lines if line["level"] in ("error", "change")][:ROWS_OPEN]
    yield table("First fatal errors and role changes in the logs", head, map(_log_line, notable))
    yield table("Log lines", head, map(_log_line, lines), 1)
    if omitted := result.get("omittedLogLines"):
        yield soft(f"{omitted:,} later log lines were not recorded.")
    if incomplete := result.get("incompleteLogs"):
        yield soft(f"Too many or too large logs. Not fully read: {effects.listed(incomplete)}.")


def _log_line(line: LogRecord) -> Sequence[str]:
    repeats = f" (and {line['times'] - 1:,} similar)" * (line["times"] > 1)
    return f"{line['atSeconds']:.1f} s", line["source"], line["text"] + repeats


def _application_cards(checks: Sequence[CheckRecord]) -> Iterator[tuple[str, str]]:
    if checks:
        held = sum(summaries.check_result(check) == "held" for check in checks)
        yield f"{held} of {len(checks)}", "checks held"
    if lost := [check["name"] for check in checks if check.get("heldAtEnd") is False]:
        yield effects.listed(lost, 1), "does not hold at the end"
    elif measured := [*filter(summaries.longest_outage, checks)]:
        longest = max(measured, key=lambda check: check["longestOutageSeconds"])
        yield summaries.longest_outage(longest), "longest outage of a check"


def _load(result: Result, note: str, shown: Cards) -> Iterator[Content]:
    if result.get("hasLoad", True):
        figures = {**result["figures"], "wrongAnswers": result.get("wrongAnswers")}
        yield tag("h2", "Control-plane load"), soft(note)
        yield cards(*((_amount(figures[key], unit), label) for key, label, unit in shown))
        yield Chart(result).load()
    head = ("Objective", "Result", "Measured", "Limit")
    yield table("Objectives", head, map(objective_cells, result["objectives"]))


def document(title: str, content: Content) -> str:
    template = resources.files(__package__).joinpath("report.html").read_text(encoding="utf-8")
    return Template(template).substitute(title=join(title), style=style(), body=join(content))


def _verdict(result: Result) -> Html:
    note = " A baseline, without faults." if result.get("baseline") else ""
    return join(soft(result["description"]), verdict(result, result.get("warnings", ()), note))


def verdict(decision: Decision, warnings: Iterable[str] = (), note: str = "") -> Html:
    """Render a verdict and its claims. The results of older releases have only reasons."""
    return join(
        tag("p", tag(f"span.verdict.{decision['verdict']}", decision["verdict"]), note),
        claim_table(decision.get("claims", ())) or bullets(decision["reasons"]),
        bullets(f"Warning: {text}" for text in warnings),
    )


def claim_table(claims: Iterable[ClaimRecord]) -> Html:
    order = ("refuted", "unproved", "proved")
    rows = (
        (tag(f"b.{c['state']}", c["state"]), c["claim"], [tag("div", e) for e in c["evidence"]])
        for c in sorted(claims, key=lambda claim: order.index(claim["state"]))
    )
    return markup.table(("State", "Claim", "Evidence"), rows)


def _origin(result: Result) -> str:
    where = f"Cluster {result['cluster']}, {result['started']}, {result['version']}"
    return join(tag("p", tag("code", result["command"])), soft(where))


def _amount(value: float | None, unit: str) -> str:
    return "unknown" if value is None else f"{value:,}{unit}"


def table(
    title: str, head: Sequence[str], rows: Iterable[Sequence[Content]], open_max: float = math.inf
) -> Html:
    """Render a table with a title, collapsed above `open_max` rows, or nothing without rows."""
    if not (lines := [*rows]):
        return Html()
    content = markup.table(head, lines[:ROWS_MAX], len(lines))
    if len(lines) > open_max:
        content = folded(f"Show {title.lower()}", len(lines), content)
    return join(tag("h3", title), content)


def objective_cells(row: Objective) -> Sequence[str]:
    measured = "" if row["measured"] is None else f"{row['measured']:g} {row['unit']}"
    return row["name"], summaries.objective_result(row), measured, f"{row['limit']:g} {row['unit']}"


def _fault(fault: FaultRecord) -> Sequence[str]:
    lasted = f"{fault['forSeconds']:g} s" if fault["forSeconds"] else ""
    action = ": ".join(filter(None, (fault["action"], fault.get("name"))))
    hit, settings = summaries.fault_scope(fault, 20), fault.get("settings", "")
    return (
        f"{fault['atSeconds']:.1f} s",
        action,
        hit,
        settings,
        lasted,
        summaries.fault_result(fault),
    )


def _check(check: CheckRecord) -> Sequence[str]:
    limit_s, is_probed = check.get("limitSeconds"), bool(check["answers"])
    return (
        check["name"],
        summaries.check_result(check),
        summaries.longest_outage(check),
        "none" if limit_s is None else f"{limit_s:g} s" if limit_s else "no failures",
        f"{check['failures']:,} of {check['answers']:,}" * is_probed,
        check["lastProblem"],
    )


def _event(event: EventRecord) -> Sequence[str]:
    reason = event["reason"] + " (warning)" * (event.get("type") == "Warning")
    name = " ".join(filter(None, (event.get("namespace"), event["object"])))
    return f"{event['atSeconds']:.1f} s", name, reason, event["message"]
