"""Compares two results of experiments or stress tests side by side. This module does no I/O."""

from __future__ import annotations

import re

from cluster.lab.results.records import Result


def table(one: Result, other: Result) -> list[tuple[str, ...]]:
    """Return a row for each measurement in either result, with the ratio of `other` to `one`."""
    rows: list[tuple[str, ...]] = [("", one["started"], other["started"], "ratio")]
    rows.append(("verdict", one["verdict"], other["verdict"], ""))
    for name in one["figures"] | other["figures"]:
        values = one["figures"].get(name), other["figures"].get(name)
        rows.append((_words(name), *map(_shown, values), _ratio(*values)))
    return rows


def document(one: Result, other: Result) -> dict[str, object]:
    """Return the start times, the verdicts and each measurement as a pair of values."""
    names = one["figures"] | other["figures"]
    return {
        "started": [one["started"], other["started"]],
        "verdict": [one["verdict"], other["verdict"]],
        "figures": {name: [one["figures"].get(name), other["figures"].get(name)] for name in names},
    }


def _words(name: str) -> str:
    """Convert `longestOutageSeconds` to "longest outage seconds"."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", " ", name).lower()


def _shown(value: float | None) -> str:
    return "not known" if value is None else f"{value:,}"


def _ratio(before: float | None, after: float | None) -> str:
    return f"{after / before:.2f}" if before and after is not None else ""
