"""Renders a result as one self-contained HTML page. All text is escaped.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from html import escape
from importlib import resources
from string import Template
from typing import Any

from cluster.lab.chaos.faults import evidence
from cluster.lab.chaos.verdict import Row
from cluster.lab.results import comparison, drawing, summaries
from cluster.lab.results.chart import Chart, leader_changes

Cards = Sequence[tuple[str, str, str]]
"""The key of a measurement in the result, its label and its unit."""
CARDS: Cards = (
    ("acknowledgedWrites", "writes acknowledged", ""),
    ("lostWrites", "writes lost", ""),
    ("wrongAnswers", "wrong responses", ""),
    ("longestOutageSeconds", "longest API outage", " s"),
    ("p99Milliseconds", "p99 API latency", " ms"),
    ("wholeAgainAfterSeconds", "recovery time of components", " s"),
)
ROWS_MAX, ROWS_OPEN = 1000, 12
COLLAPSED_ABOVE = {"Faults": ROWS_OPEN, "Events": ROWS_OPEN, "Log lines": 1}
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


def page(result: Row) -> str:
    """Return the HTML report of an experiment."""
    return document(result["experiment"], body(result))


def body(result: Row, cards: Cards | None = None, first: str = "") -> str:
    """Return the report's HTML body, for embedding in a document that includes `style`.

    A stress test passes its `cards`, and the HTML of the sections that come `first`.
    """
    if cards is None:
        sections = [*_application(result), *_load(result, "Control-plane load", LOAD, CARDS)]
    else:
        sections = [
            *_load(result, "Control-plane load", FILL * bool(result.get("fillSeconds")), cards),
            *_application(result),
        ]
    origin = f"<h2>How to repeat it</h2>{_origin(result)}"
    return "\n".join(filter(None, (_verdict(result), first, *sections, origin)))


def progress_body(progress: Row) -> str:
    """Return the charts and tables of a run that is still in progress (see the module
    `progress`).
    """
    load = f"<h2>Load</h2>{Chart(progress).load()}" if progress["hasLoad"] else ""
    return "".join(_application(progress)) + load


def comparison_page(one: Row, other: Row) -> str:
    return document("Two runs compared", comparison_body(one, other))


def comparison_body(one: Row, other: Row) -> str:
    def run(result: Row) -> str:
        chart = Chart(result)
        lanes = chart.application() * bool(result["faults"] or result["checks"])
        lanes += chart.load() * result.get("hasLoad", True)
        return f"<h2>{escape(result['experiment'])}</h2>{_verdict(result)}{lanes}{_origin(result)}"

    head, *rows = comparison.table(one, other)
    return "\n".join((table("Measurements", head, rows), run(one), run(other)))


def style() -> str:
    files = (resources.files(__package__) / name for name in ("report.css", "drawing.css"))
    return "".join(file.read_text(encoding="utf-8") for file in files)


def _application(result: Row) -> Iterator[str]:
    checks, faults = result["checks"], result["faults"]
    probed = [check for check in checks if check["answers"]]
    for history in (histories := result.get("histories", ())):
        yield f"<h2>Workload {escape(history['name'])}</h2>"
        if all(each["explanation"] != history["summary"] for each in history["anomalies"]):
            yield f"<p>{escape(history['summary'])}</p>"
        yield drawing.html(history)
    if probed or faults or histories:
        yield "<h2>Application and faults</h2>" if checks or histories else "<h2>Faults</h2>"
        yield f'<div class="cards">{"".join(_application_cards(probed, faults))}</div>' * bool(
            probed
        )
        yield Chart(result).application()
        yield soft(
            LEGEND * bool(probed)
            if checks or histories
            else "The experiment has no checks of an application."
        )
    head = ("Check", "Result", "Longest outage", "Limit", "Failed probes", "Last problem")
    yield table("Checks", head, map(_check, checks))
    goals = ((c["name"], *objective_cells(row)) for c in checks for row in c.get("objectives", ()))
    yield table(
        "Objectives of checks", ("Check", "Objective", "Result", "Measured", "Limit"), goals
    )
    head = ("At", "Action", "Targets", "Settings", "For", "Evidence")
    yield table("Faults", head, map(_fault, faults))
    yield from _logs(result)
    leaders = (
        {"atSeconds": row["atSeconds"], "object": row["name"], "reason": "NewLeader", "message": ""}
        for row in leader_changes(result)
    )
    events = sorted([*result.get("events", ()), *leaders], key=lambda row: row["atSeconds"])
    yield table("Events", ("At", "Object", "Reason", "Message"), map(_event, events))
    if omitted := result.get("omittedEvents"):
        yield soft(f"{omitted:,} later events were not recorded.")


def _logs(result: Row) -> Iterator[str]:
    lines, head = result.get("logs", ()), ("At", "Container", "Line")
    notable = [line for line in lines if line["level"] in ("error", "change")][:ROWS_OPEN]
    yield table("First fatal errors and role changes in the logs", head, map(_log_line, notable))
    yield table("Log lines", head, map(_log_line, lines))
    if omitted := result.get("omittedLogLines"):
        yield soft(f"{omitted:,} later log lines were not recorded.")
    if incomplete := result.get("incompleteLogs"):
        yield soft(f"Too many or too large logs. Not fully read: {evidence.listed(incomplete)}.")


def _log_line(line: Row) -> Sequence[str]:
    repeats = f" (and {line['times'] - 1:,} similar)" * (line["times"] > 1)
    return f"{line['atSeconds']:.1f} s", line["source"], line["text"] + repeats


def _application_cards(checks: Sequence[Row], faults: Sequence[Row]) -> Iterator[str]:
    if checks:
        held = sum(summaries.check_result(check) == "held" for check in checks)
        yield card(f"{held} of {len(checks)}", "checks held")
    if lost := [check["name"] for check in checks if check.get("heldAtEnd") is False]:
        yield card(evidence.listed(lost, 1), "does not hold at the end")
    elif measured := [*filter(summaries.longest_outage, checks)]:
        longest = max(measured, key=lambda check: check["longestOutageSeconds"])
        yield card(summaries.longest_outage(longest), "longest outage of a check")
    if faults:
        proven = sum(fault.get("tookEffect", False) for fault in faults)
        yield card(f"{proven:,} of {len(faults):,}", "faults took full effect")


def _load(result: Row, title: str, text: str, cards: Cards) -> Iterator[str]:
    if result.get("hasLoad", True):
        figures = {**result["figures"], "wrongAnswers": result.get("wrongAnswers")}
        shown = "".join(card(_amount(figures[key], unit), label) for key, label, unit in cards)
        yield f'<h2>{title}</h2>{soft(text)}<div class="cards">{shown}</div>{Chart(result).load()}'
    head = ("Objective", "Result", "Measured", "Limit")
    yield table("Objectives", head, map(objective_cells, result["objectives"]))


def document(title: str, content: str) -> str:
    template = resources.files(__package__).joinpath("report.html").read_text(encoding="utf-8")
    return Template(template).substitute(title=escape(title), style=style(), body=content)


def _verdict(result: Row) -> str:
    verdict = escape(result["verdict"])
    note = " A baseline, without faults." if result.get("baseline") else ""
    texts = [*result["reasons"], *(f"Warning: {text}" for text in result.get("warnings", ()))]
    reasons = "".join(f"<li>{escape(text)}</li>" for text in texts)
    badge = f'<p><span class="verdict {verdict}">{verdict}</span>{note}</p>'
    return soft(result["description"]) + badge + f"<ul>{reasons}</ul>" * bool(reasons)


def _origin(result: Row) -> str:
    where = f"Cluster {result['cluster']}, {result['started']}, {result['version']}"
    return f"<p><code>{escape(result['command'])}</code></p>{soft(where)}"


def soft(text: str) -> str:
    return f'<p class="soft">{escape(text)}</p>' if text else ""


def _amount(value: Any, unit: str) -> str:
    return "unknown" if value is None else f"{value:,}{unit}"


def card(value: str, label: str) -> str:
    return f"<div><b>{escape(value)}</b><span>{escape(label)}</span></div>"


def table(title: str, head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table, or nothing if it has no rows. A long table is collapsed by default."""
    if not (found := [*rows]):
        return ""
    lines = "".join(
        "<tr>"
        + "".join(
            f'<td data-name="{escape(name)}">{escape(cell)}</td>'
            for name, cell in zip(head, row, strict=True)
        )
        + "</tr>"
        for row in found[:ROWS_MAX]
    )
    names = "".join(f"<th>{escape(name)}</th>" for name in head)
    html = f"<table><thead><tr>{names}</tr></thead>{lines}</table>"
    if len(found) > COLLAPSED_ABOVE.get(title, len(found)):
        count = f"the first {ROWS_MAX:,} of " * (len(found) > ROWS_MAX) + f"{len(found):,}"
        html = f"<details><summary>Show {count} {title.lower()}</summary>{html}</details>"
    return f"<h3>{title}</h3>{html}"


def objective_cells(row: Row) -> Sequence[str]:
    measured = "" if row["measured"] is None else f"{row['measured']:g} {row['unit']}"
    return row["name"], summaries.objective_result(row), measured, f"{row['limit']:g} {row['unit']}"


def _fault(fault: Row) -> Sequence[str]:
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


def _check(check: Row) -> Sequence[str]:
    limit_s, is_probed = check.get("limitSeconds"), bool(check["answers"])
    return (
        check["name"],
        summaries.check_result(check),
        summaries.longest_outage(check),
        "none" if limit_s is None else f"{limit_s:g} s" if limit_s else "no failures",
        f"{check['failures']:,} of {check['answers']:,}" * is_probed,
        check["lastProblem"],
    )


def _event(event: Row) -> Sequence[str]:
    reason = event["reason"] + " (warning)" * (event.get("type") == "Warning")
    name = " ".join(filter(None, (event.get("namespace"), event["object"])))
    return f"{event['atSeconds']:.1f} s", name, reason, event["message"]
