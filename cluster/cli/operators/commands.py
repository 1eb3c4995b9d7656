"""Options and help of `raykube test`. The implementation in `operator_test` is imported lazily."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import TEXT_OUTPUT, Seconds


@click.group("test", epilog=EXIT_CODES)
def testing() -> None:
    """Test programs that use the Kubernetes API."""


@testing.command("operator", epilog=EXIT_CODES)
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
@click.option("--plan", "plans", multiple=True, metavar="PLAN",
              help="Run only this plan, as named by an earlier run. Can be repeated.")  # fmt: skip
@click.option("--limit", type=click.IntRange(1), default=20, show_default=True, metavar="PLANS",
              help="Number of plans to run, the most promising first.")  # fmt: skip
@click.option("--quiet-time", "quiet_s", type=Seconds(), default="1.5s", show_default=True,
              help="Consider the operator finished after this long without activity.")  # fmt: skip
@click.option("--patience", "patience_s", type=Seconds(), default="20s", show_default=True,
              help="How long the operator may take to reach the expected state.")  # fmt: skip
@TEXT_OUTPUT
def operator(**options: Any) -> None:
    """Find states that an operator does not recover from.

    FILE describes how to start the operator and which steps a user takes. The steps run twice
    without faults. They then run repeatedly while the operator is killed between two writes, sees
    stale state after a restart, or misses events. Each run uses its own small cluster, in which
    pods run no processes. The exit code is 1 unless every run reached the expected final state.
    """
    importlib.import_module("cluster.cli.operators.operator_test").run(**options)
