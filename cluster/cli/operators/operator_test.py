"""Implementation of `raykube test operator`: reads the test file, runs the plans and reports."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import click

from cluster.cli.errors import FAILED, USAGE, CommandError
from cluster.machinery import config_files
from cluster.operator_tests import definition_file
from cluster.operator_tests import plans as planning
from cluster.operator_tests.definition_file import OperatorTest
from cluster.operator_tests.plans import Plan
from cluster.operator_tests.search import Search
from cluster.operator_tests.trial import Impossible, Trial
from cluster.operator_tests.verdict import PASSED, Report, Result

SHOWN = 8
"""Number of differences printed per plan. `-o json` includes all of them."""


def run(
    file: str, plans: Sequence[str], limit: int, quiet_s: float, patience_s: float, output: str
) -> None:
    """Run the test. Raises CommandError unless the operator passed every plan."""
    path = Path(file).resolve()
    test = _read(path)
    trial = Trial(test, str(path.parent), quiet_s, patience_s)
    search = Search(test, trial, lambda line: click.echo(line, err=True))
    only = [_plan(text, test) for text in plans]
    try:
        report = search.run(limit, only)
    except Impossible as error:
        if output == "json":
            click.echo(json.dumps(Report([], 0, problem=str(error)).row(), indent=2))
        hint = "the scenario has to work without disturbances first"
        raise CommandError(f"{test.name}: undecided: {error}", hint=hint, code=FAILED) from None
    click.echo(json.dumps(report.row(), indent=2) if output == "json" else _told(report, file))
    if report.verdict != PASSED:
        raise CommandError(f"{test.name}: {report.verdict.lower()}", code=FAILED)


def _read(path: Path) -> OperatorTest:
    try:
        return config_files.read(path.read_bytes(), str(path), definition_file.read)
    except ValueError as error:
        hint = "docs/test-your-program.md has an example"
        raise CommandError(str(error), hint=hint, code=USAGE) from None


def _plan(text: str, test: OperatorTest) -> Plan:
    try:
        return planning.parse(text, test.steps)
    except ValueError as error:
        hint = "a run without --plan prints the plan names"
        raise CommandError(str(error), hint=hint, code=USAGE) from None


def _told(report: Report, file: str) -> str:
    return "\n".join(_lines(report, file))


def _lines(report: Report, file: str) -> Iterator[str]:
    for result in report.results:
        if result.verdict != PASSED:
            yield from _finding(result, file)
    yield from report.reasons
    counted = len(report.results)
    if report.unsteady:
        yield f"not compared, as it differs between good runs: {', '.join(report.unsteady[:SHOWN])}"
    yield f"{report.verdict}: {counted} of {report.possible} possible plans were tried"


def _finding(result: Result, file: str) -> Iterator[str]:
    yield f"{result.verdict}: {result.plan.told}"
    yield from (f"  {each}" for each in result.told[:SHOWN])
    if len(result.told) > SHOWN:
        yield f"  and {len(result.told) - SHOWN} more"
    yield f"  again: raykube test operator {file} --plan {result.plan}"
    yield ""
