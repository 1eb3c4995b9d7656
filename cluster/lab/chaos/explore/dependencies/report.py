"""Shows each dependency against each fault, as text and as HTML. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from cluster.lab.chaos.explore.dependencies import outcomes
from cluster.lab.chaos.explore.dependencies.cases import FAULTS
from cluster.lab.chaos.explore.dependencies.outcomes import Cell, Outcome, Summary
from cluster.lab.results import markup
from cluster.lab.results import report as run_report
from cluster.lab.results.chart import Chart
from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED
from cluster.lab.results.markup import Content, Html, bullets, soft, tag
from cluster.lab.results.records import Result

_STYLE = Html("""
.matrix td { padding: .5rem .6rem; border: 2px solid var(--page); overflow-wrap: normal }
.matrix th { padding-left: .6rem } .matrix a { color: inherit } .matrix b { display: block }
.matrix td:has(.proved) { background: color-mix(in srgb, var(--good) 12%, var(--page)) }
.matrix td:has(.refuted) { background: color-mix(in srgb, var(--bad) 12%, var(--page)) }
.matrix td:has(.unproved) { background: color-mix(in srgb, var(--warn) 12%, var(--page)) }
pre { background: var(--card); padding: .6rem; border-radius: .5rem; white-space: pre-wrap }
""")
_STATES = {PASSED: "proved", FAILED: "refuted", UNDECIDED: "unproved"}


@dataclass(frozen=True)
class Trial:
    result: Result
    source: str


def table_rows(cells: Sequence[Cell]) -> Iterator[Sequence[str]]:
    """Yield the rows for a terminal, one for each trial."""
    repeated = "REPEATED" if any(cell["repeats"] for cell in cells) else ""
    yield "DEPENDENCY", "USED BY", "FAULT", "EFFECT ON USERS", "RECOVERY", "VERDICT", repeated
    for cell in cells:
        if measured := cell["outcome"]:
            yield (
                cell["dependency"],
                ", ".join(cell["usedBy"]),
                cell["fault"],
                outcomes.describe_effect(measured),
                outcomes.describe_recovery(measured),
                measured["verdict"],
                outcomes.describe_repeats(cell),
            )


def summary_rows(summary: Summary) -> Iterator[tuple[str, str]]:
    yield "verdict", summary["verdict"]
    yield from (("", text) for text in _doubts(summary))
    yield from (("checked", name) for name in summary["checks"])
    yield from (("not tested", text) for text in _omissions(summary))
    yield from (("warning", text) for text in outcomes.warnings(summary["cells"]))
    for cell, measured in outcomes.weaknesses(summary["cells"])[:1]:
        yield "worst", f"{cell['description']}: {measured['reasons'][0]}"
        yield "replay", cell["replay"]
    yield "report", summary["report"]


def _doubts(summary: Summary) -> Iterator[str]:
    for claim in summary["claims"]:
        if claim["state"] == "unproved":
            yield from claim["evidence"]
    # A reason can name a field of the experiment, such as `every`, for which there is no option.
    for cell in summary["cells"]:
        if cell["outcome"] and cell["outcome"]["verdict"] == UNDECIDED:
            subject = f"{cell['dependency']}, {cell['fault']}"
            yield f"{subject}: to change the trial, edit its file and run {cell['replay']}"


def _omissions(summary: Summary) -> Iterator[str]:
    yield from summary["notTested"]
    window = f"{summary['stableForSeconds']:g} s"
    yield f"late failures: each trial stopped {window} after the recovery; raise --stable-for"
    yield from (f"{name}: {reason}" for name, reason in summary["leftOut"].items())
    faults: dict[tuple[str, str], list[str]] = {}
    for cell in summary["cells"]:
        if not (cell["outcome"] or cell["isDue"]):
            faults.setdefault((cell["dependency"], cell["notTested"]), []).append(cell["fault"])
    for (dependency, reason), names in faults.items():
        yield f"{dependency} ({', '.join(names)}): {reason}"


def page(summary: Summary, trials: Mapping[str, Trial]) -> str:
    """Return a self-contained report. `trials` has the trial of each outcome, by its run."""
    cells, verdict = summary["cells"], summary["verdict"]
    weaknesses = outcomes.weaknesses(cells)
    tried = [(cell, cell["outcome"]) for cell in cells if cell["outcome"]]
    others = [pair for pair in tried if pair not in weaknesses]
    limit = f"{summary['maxOutageSeconds']:g} s"
    content = [
        tag("style", _STYLE),
        tag(
            "p",
            tag(f"span.verdict.{verdict}", verdict),
            f" {len(weaknesses)} of {len(tried)} faults revealed a weak point.",
        ),
        bullets(_doubts(summary)),
        tag("div.matrix", _matrix(cells)),
        bullets(f"Warning: {text}" for text in outcomes.warnings(cells)),
        soft(
            f"Checked: {', '.join(summary['checks'])}. " if summary["checks"] else "",
            f"A trial fails if an outage exceeds {limit}, or if a service does not stay healthy. "
            "The recovery time counts from the end of the fault.",
        ),
        tag("h2", "Not tested"),
        bullets(_omissions(summary)),
        _section("Weak points", weaknesses, trials),
        _section("Other trials", others, trials),
        tag("h2", "How to repeat the exploration"),
        tag("p", tag("code", summary["command"])),
        soft(f"It took {summary['seconds']} s."),
    ]
    return run_report.document(f"Weak points of {summary['application']}", content)


def _matrix(cells: Sequence[Cell]) -> Html:
    faults = [name for name in FAULTS if any(cell["fault"] == name for cell in cells)]
    rows: dict[str, list[Content]] = {}
    for cell in cells:
        label = tag("b", cell["dependency"]), soft(f"used by {', '.join(cell['usedBy'])}")
        rows.setdefault(cell["dependency"], [label]).append(_cell(cell))
    return markup.table(["Dependency", *map(str.capitalize, faults)], rows.values())


def _cell(cell: Cell) -> Content:
    measured = cell["outcome"]
    if measured is None:
        return tag("span.soft", "not tested", title=cell["notTested"])
    effect = outcomes.describe_effect(measured)
    if measured["effect"] == "none":  # This table's headings do not contain the word "effect".
        effect = "no observed effect"
    return (
        tag(f"b.{_STATES[measured['verdict']]}", _with_unit(effect)),
        tag("div", _with_unit(f"recovery: {outcomes.describe_recovery(measured)}")),
        tag("a", measured["verdict"], href=f"#{measured['run']}"),
    )


def _with_unit(text: str) -> str:
    """Keep a line from breaking between a number and its unit."""
    return re.sub(r"(\d) s\b", "\\1\N{NO-BREAK SPACE}s", text)


def _section(
    title: str, pairs: Sequence[tuple[Cell, Outcome]], trials: Mapping[str, Trial]
) -> Iterator[Content]:
    if pairs:
        yield tag("h2", title)
    for cell, measured in pairs:
        trial = trials[measured["run"]]
        yield tag("h3", f"{measured['verdict']}: {cell['description']}", id=measured["run"])
        yield bullets(measured["reasons"])
        if trial.result["faults"]:
            yield Chart(trial.result).application()
        yield from _repeats(cell, trials)
        yield tag("p", tag("code", cell["replay"]))
        yield tag("details", tag("summary", "Show the experiment"), tag("pre", trial.source))


def _repeats(cell: Cell, trials: Mapping[str, Trial]) -> Iterator[Content]:
    """Yield the rate of reproduction, and each repeat that differed from the first trial."""
    if cell["repeats"]:
        rate = f"{cell['reproduced']} of {cell['repeats']}"
        yield tag("p", f"It failed in the same way in {rate} repeats on a fresh application.")
    for repeated in cell["deviations"]:
        yield tag("p", tag("b", f"One repeat {outcomes.describe_deviation(repeated)}."))
        if repeated:
            yield bullets(repeated["reasons"])
            result = trials[repeated["run"]].result
            if result["faults"]:
                yield Chart(result).application()
