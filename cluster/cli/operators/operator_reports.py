"""Formats the result of an operator test as text, HTML and JUnit XML. This module does no I/O."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from html import escape

from cluster.lab.operator_tests.comparison import WHOLE, Difference, shown
from cluster.lab.operator_tests.results import NO_EFFECT, NOT_TRIED, SKIPPED, Row
from cluster.lab.operator_tests.verdict import FOUND, UNDECIDED
from cluster.lab.results import junit as junit_xml
from cluster.lab.results import markup
from cluster.lab.results.markup import Html, soft
from cluster.lab.results.report import document, table

PAGE = "report.html"
SHOWN = 8
"""Number of lines printed per finding. The other formats include all of them."""
_HINT = "Changing these fields changed none of the operator's objects, which may be intended"
_STYLE = """<style>
.Found { background: var(--bad) } a { color: inherit }
details { margin: .6rem 0 } ol { margin: .3rem 0 }
pre { background: var(--card); padding: .6rem; border-radius: .4rem;
  font-size: .75rem; white-space: pre-wrap }
td[data-name=Expected] { color: var(--good) } td[data-name=Found] { color: var(--bad) }
td[data-name=Object] { min-width: 12rem }
</style>"""


def text(result: Row) -> str:
    lines = "\n".join(_lines(result))
    return "".join(char if char.isprintable() or char in "\n\t" else " " for char in lines)


def _lines(result: Row) -> Iterator[str]:
    for finding in result["findings"]:
        yield f"{FOUND}: {finding['name']}"
        yield from (f"  {line}" for line in _finding_lines(finding, result))
        yield ""
    for trial in result["trials"]:
        if trial["verdict"] == UNDECIDED:
            yield f"{UNDECIDED}: {trial['name']}"
            yield from (f"  {line}" for line in _first(trial["notes"]))
    yield from result["reasons"]
    if hints := _hints(result):
        yield f"hint: changing these fields changed no object: {', '.join(_first(hints))}"
    if result["unsteady"]:
        unsteady = ", ".join(_first(result["unsteady"]))
        yield f"not compared, as it differs between good runs: {unsteady}"
    if result["directory"]:
        yield f"report: {result['directory']}/{PAGE}"
    yield f"{result['verdict']}: {_summary(result)}"


def _finding_lines(finding: Row, result: Row) -> Iterator[str]:
    yield from _first([f"step {number}: {step}" for number, step in enumerate(finding["steps"], 1)])
    if finding["fault"]:
        yield f"fault: {finding['fault']}"
    yield from _first(
        [*finding["details"], *(Difference(**d).told for d in finding["differences"])]
    )
    if len(finding["trials"]) > 1:
        yield f"{len(finding['trials'])} trials had this symptom"
    yield f"again: {_command(finding, result)}"


def _first(lines: Sequence[str]) -> Sequence[str]:
    return lines if len(lines) <= SHOWN else [*lines[:SHOWN], f"and {len(lines) - SHOWN} more"]


def _command(finding: Row, result: Row) -> str:
    plan = ["--plan", finding["plan"]] if finding["plan"] and not finding["file"] else []
    return shlex.join(["raykube", "test", "operator", finding["file"] or result["file"], *plan])


def _hints(result: Row) -> list[str]:
    """Return the fields without an effect. An empty parent of other fields should have none."""
    fields = result["fields"]
    parents = {name.rpartition(mark)[0] for name in fields for mark in ".["}
    return [name for name, effect in fields.items() if effect == NO_EFFECT and name not in parents]


def _coverage(result: Row) -> str:
    effects = [*result["fields"].values()]
    return f"{len(effects) - effects.count(NOT_TRIED)} of {len(effects)}"


def _summary(result: Row) -> str:
    trials = result["trials"]
    if result["possiblePlans"]:
        return f"{len(trials)} of {result['possiblePlans']} possible plans were tried"
    counts = Counter(trial["verdict"].lower().replace("found", "failed") for trial in trials)
    parts = [f"trials: {', '.join(f'{n} {verdict}' for verdict, n in counts.items()) or 'none'}"]
    if result["fields"]:
        parts.append(f"fields changed: {_coverage(result)}")
        parts += ["continue with --resume"] * bool(trials and not result["complete"])
    return "; ".join(parts)


def junit(result: Row) -> bytes:
    """Return one test case for each finding, and for each trial that is not part of a finding."""
    tags, reasons = {UNDECIDED: "error", SKIPPED: "skipped"}, "\n".join(result["reasons"])
    cases = [("the test ran", "error" * bool(reasons), reasons)]
    for finding in result["findings"]:
        cases.append((finding["name"], "failure", "\n".join(_finding_lines(finding, result))))
    for trial in result["trials"]:
        if trial["verdict"] != FOUND:
            cases.append((trial["name"], tags.get(trial["verdict"], ""), "\n".join(trial["notes"])))
    suite = junit_xml.suite(result["name"], result["seconds"], cases, result["warnings"])
    return junit_xml.document([suite])


def page(result: Row) -> str:
    return document(f"Operator test {result['name']}", Html("\n".join(_sections(result))))


def _sections(result: Row) -> Iterator[str]:
    findings, trials, verdict = result["findings"], result["trials"], escape(result["verdict"])
    yield _STYLE
    yield f'<p><span class="verdict {verdict}">{verdict}</span> {escape(_summary(result))}</p>'
    yield from (f"<pre>{escape(reason)}</pre>" for reason in result["reasons"])
    yield _list(f"Warning: {warning}" for warning in result["warnings"])
    cards = [(str(len(findings)), "confirmed findings"), (str(len(trials)), "trials")]
    cards += [(_coverage(result), "CRD fields changed")] * bool(result["fields"])
    cards.append((f"{result['seconds']:,} s", "duration"))
    yield markup.cards(*cards) + "<ol>"
    for number, finding in enumerate(findings, 1):
        yield f'<li><a href="#finding-{number}">{escape(finding["name"])}</a></li>'
    yield "</ol>"
    for number, finding in enumerate(findings, 1):
        yield f'<h2 id="finding-{number}">{number}. {escape(finding["name"])}</h2>'
        yield from _finding_sections(finding, result)
    yield "<h2>Coverage</h2>"
    head = "Trial", "Result", "Time", "Notes"
    yield table("Undecided trials", head, (_trial(t) for t in trials if t["verdict"] == UNDECIDED))
    if hints := _hints(result):
        yield f"<h3>Hints</h3>{soft(_HINT + '.')}{_list(hints)}"
    fields = sorted(result["fields"].items(), key=lambda item: item[1] == NOT_TRIED)
    yield _folded("Show all fields", table("Fields", ("Field", "Result"), fields))
    yield _folded("Show all trials", table("Trials", head, map(_trial, trials)))
    yield _folded(
        "Show what differs between equal runs and was not compared", _list(result["unsteady"])
    )


def _finding_sections(finding: Row, result: Row) -> Iterator[str]:
    yield _list(finding["steps"], "ol")
    if finding["fault"]:
        yield f"<p>Fault: {escape(finding['fault'])}.</p>"
    yield f"<p><code>{escape(_command(finding, result))}</code></p>"
    yield "<h3>Observed</h3>" * bool(finding["details"]) + _list(finding["details"])
    yield table(
        "Object diff",
        ("Object", "Field", "Expected", "Found"),
        map(_difference, finding["differences"]),
    )
    yield _folded(
        "Show the operator's log", finding["log"] and f"<pre>{escape(finding['log'])}</pre>"
    )
    yield _folded(
        f"Show the trials with this symptom ({len(finding['trials'])})", _list(finding["trials"])
    )


def _difference(row: Row) -> Sequence[str]:
    values = row["expected"], row["found"]
    if row["field"] == WHOLE:
        return row["object"], "", *("exists" if value else "absent" for value in values)
    return row["object"], row["field"], *(shown(value, 2000) for value in values)


def _trial(trial: Row) -> Sequence[str]:
    notes = "; ".join(trial["symptoms"] or trial["notes"]) or trial["effect"]
    return trial["name"], trial["verdict"], f"{trial['seconds']:g} s", notes


def _list(texts: Iterable[str], tag: str = "ul") -> str:
    items = "".join(f"<li>{escape(each)}</li>" for each in texts)
    return items and f"<{tag}>{items}</{tag}>"


def _folded(summary: str, html: str) -> str:
    return html and f"<details><summary>{escape(summary)}</summary>{html}</details>"
