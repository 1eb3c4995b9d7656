"""A result as one page that needs nothing else: figures, a chart, what was broken. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from importlib import resources
from string import Template
from typing import Any

from cluster.chaos import comparison, targets
from cluster.chaos.chart import LEGEND, chart
from cluster.chaos.verdict import Row

CARDS = (
    ("acknowledgedWrites", "writes acknowledged", ""),
    ("lostWrites", "of them lost", ""),
    ("wrongAnswers", "wrong answers", ""),
    ("longestOutageSeconds", "longest outage", " s"),
    ("p99Milliseconds", "latency, 99th percentile", " ms"),
    ("wholeAgainAfterSeconds", "whole again after", " s"),
)


def page(result: Row, cards: Sequence[tuple[str, str, str]] = CARDS) -> str:
    """HTML. Every text of the user is shown as text. `cards`: figures with a text and a unit."""
    figures = {**result["figures"], "wrongAnswers": result.get("wrongAnswers")}
    shown = "".join(_card(figures[name], text, unit) for name, text, unit in cards)
    objectives = map(_objective, result["objectives"])
    faults, checks = map(_fault, result["faults"]), map(_check, result["checks"])
    return _page(
        result["experiment"],
        _verdict(result),
        f'<div class="cards">{shown}</div>',
        f"<h2>Second by second</h2>{chart(result)}{_soft(LEGEND)}",
        _table("Objectives", ("What", "Measured", "Limit", ""), *objectives),
        _table("What was broken", ("At", "Action", "Target", "For"), *faults),
        _table("Checks", ("Check", "Failed", "Longest", "Last problem"), *checks),
        f"<h2>How to repeat it</h2>{_origin(result)}",
    )


def comparison_page(one: Row, other: Row) -> str:
    runs = (
        f"<h2>{escape(run['experiment'])}</h2>{_verdict(run)}{chart(run)}{_origin(run)}"
        for run in (one, other)
    )
    figures = _table("Figures", *comparison.table(one, other))
    return _page("Two runs compared", figures, *runs, _soft(LEGEND))


def _page(title: str, *parts: str) -> str:
    template = resources.files(__package__).joinpath("report.html").read_text(encoding="utf-8")
    return Template(template).substitute(title=escape(title), body="\n".join(parts))


def _verdict(result: Row) -> str:
    verdict = escape(result["verdict"])
    reasons = "".join(f"<p>{escape(reason)}</p>" for reason in result["reasons"])
    badge = f'<p><span class="verdict {verdict}">{verdict}</span></p>'
    return _soft(result["description"]) + badge + reasons


def _origin(result: Row) -> str:
    where = f"Cluster {result['cluster']}, {result['started']}, {result['version']}"
    return f"<p><code>{escape(result['command'])}</code></p>{_soft(where)}"


def _soft(text: str) -> str:
    return f'<p class="soft">{escape(text)}</p>'


def _card(value: Any, text: str, unit: str) -> str:
    shown = "not known" if value is None else f"{value:,}{unit}"
    return f"<div><b>{escape(shown)}</b><span>{escape(text)}</span></div>"


def _table(title: str, head: Sequence[str], *rows: Sequence[str]) -> str:
    """Nothing if there are no rows."""
    lines = _row("th", head) + "".join(_row("td", row) for row in rows)
    return f'<h2>{title}</h2><div class="scroll"><table>{lines}</table></div>' if rows else ""


def _row(tag: str, cells: Sequence[str]) -> str:
    return "<tr>" + "".join(f"<{tag}>{escape(cell)}</{tag}>" for cell in cells) + "</tr>"


def _objective(row: Row) -> Sequence[str]:
    measured, limit = (f"{row[name]:g} {row['unit']}" for name in ("measured", "limit"))
    return row["name"], measured, limit, "met" if row["met"] else "MISSED"


def _fault(fault: Row) -> Sequence[str]:
    what = targets.told(fault["targets"], fault["problem"])
    lasted = f"{fault['forSeconds']:g} s" if fault["forSeconds"] else ""
    return f"{fault['atSeconds']:.1f} s", fault["action"], what, lasted


def _check(check: Row) -> Sequence[str]:
    failed = f"{check['failures']} of {check['answers']}"
    return check["name"], failed, f"{check['longestOutageSeconds']} s", check["lastProblem"]
