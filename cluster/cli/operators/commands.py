"""Options and help of `raykube test`. The implementation in `operator_test` is imported lazily."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import JUNIT, REPORT, TEXT_OUTPUT, Seconds


@click.group("test", epilog=EXIT_CODES)
def testing() -> None:
    """Test programs that use the Kubernetes API."""


@testing.command("operator", epilog=EXIT_CODES)
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
@click.option("--plan", "plans", multiple=True, metavar="PLAN",
              help="Run only this plan, as named by an earlier run. Can be repeated.")  # fmt: skip
@click.option("--field", "fields", multiple=True, metavar="PATH",
              help="Change only this field and those below it. Can be repeated.")  # fmt: skip
@click.option("--trials", "--limit", "limit", type=click.IntRange(1), metavar="N",
              help="Number of trials, the most promising first. "
              "[default: 20 for handwritten steps]")  # fmt: skip
@click.option("--budget", "budget_s", type=Seconds(),
              help="Start no trial after this time. "
              "[default: 10m for generated steps without --trials]")  # fmt: skip
@click.option("--quiet-time", "quiet_s", type=Seconds(),
              help="Consider the operator settled after this long without activity. "
              "[default: measured, or 1.5s for handwritten steps]")  # fmt: skip
@click.option("--patience", "patience_s", type=Seconds(), default="20s", show_default=True,
              help="How long the operator may take to reach the expected state.")  # fmt: skip
@click.option("-j", "--jobs", type=click.IntRange(1, 1024), metavar="RUNS",
              help="Number of runs at a time. [default: 2 for each CPU]")  # fmt: skip
@click.option("--ray-address", default="", metavar="ADDRESS",
              help="Spread the runs over this Ray cluster (`auto`: this host's).")  # fmt: skip
@click.option("--results", "directory", type=click.Path(file_okay=False),
              help="Save the findings, the report and the progress there. "
              "[default: FILE's name with -results, for generated steps]")  # fmt: skip
@click.option("--resume", is_flag=True, help="Skip the trials that --results already has.")
@REPORT
@JUNIT
@TEXT_OUTPUT
def operator(**options: Any) -> None:
    """Find bugs in an operator.

    FILE names the operator's command, its CRDs and an example object. Each trial changes the
    example and looks for crashes, leaks and results that depend on earlier specs. Other trials
    delete or edit a child, add a second object, or restart the idle operator. Faults fail a write,
    kill the operator between two writes, serve it stale state, or hide events from it. If FILE has
    handwritten steps instead of an example, only faults are tried.

    Each run uses its own small cluster, in which pods run no processes. The exit code is 1 if a bug
    is found or a trial is undecided.
    """
    importlib.import_module("cluster.cli.operators.operator_test").run(**options)
