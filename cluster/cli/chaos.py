"""`raykube chaos`: options and help; what the verbs do is in `chaos_commands`, imported late."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import NAME, OUTPUT, REPORT, TEXT_OUTPUT, PerSecond


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.chaos_commands"), verb)(**options)


@click.group(epilog=EXIT_CODES)
def chaos() -> None:
    """Break a running cluster on purpose, and check what it promises.

    \b
    raykube chaos run store-leader-killed
    """


@chaos.command("run", epilog=EXIT_CODES)
@NAME
@click.argument("experiment")
@click.option("--duration", metavar="DURATION", help="Instead of the experiment's own: 90s, 10m.")
@click.option("--writes", type=PerSecond(), help="Acknowledged writes of the load: 50/s.")
@click.option("--seed", type=int, help="Choose the same targets as a run before.")
@REPORT
@TEXT_OUTPUT
def run(**options: Any) -> None:
    """Run EXPERIMENT: a YAML file, or a name of `raykube chaos list`.

    Requests go on meanwhile, and every answer is checked. The exit code is 1 unless it passed.
    Faults end by themselves, also if this command is killed.
    """
    _run("run", **options)


@chaos.command("simulate", epilog=EXIT_CODES)
@click.argument("experiment")
@click.option("--seeds", default="1..10", show_default=True, help="FIRST..LAST, or one.")
def simulate(**options: Any) -> None:
    """Run EXPERIMENT on a simulated cluster, once for each seed; no cluster is needed.

    Its faults hit real components on simulated machines, links and disks. A minute takes about 10
    s. The same seed does the very same again. The exit code is 1 if a promise was broken.
    """
    _run("simulate", **options)


@chaos.command("list")
@OUTPUT
def list_(**options: Any) -> None:
    """List the experiments that come with raykube."""
    _run("list_catalogue", **options)


@chaos.command("show")
@click.argument("experiment")
def show(**options: Any) -> None:
    """Print an experiment that comes with raykube, to start one of your own."""
    _run("show", **options)


@chaos.command("serve", epilog=EXIT_CODES)
@NAME
def serve(**options: Any) -> None:
    """Run the experiments that are applied by kubectl, until Ctrl-C.

    \b
    raykube chaos show store-leader-killed | kubectl apply -f -
    kubectl get experiments
    """
    _run("serve", **options)


@chaos.command("stop", epilog=EXIT_CODES)
@NAME
def stop(**options: Any) -> None:
    """End the running experiment and its faults."""
    _run("stop", **options)


@chaos.command("report", epilog=EXIT_CODES)
@NAME
@OUTPUT
def report(**options: Any) -> None:
    """List the experiments that were run on a cluster, with verdicts and reports."""
    _run("list_runs", **options)


@chaos.command("compare", epilog=EXIT_CODES)
@NAME
@click.argument("one")
@click.argument("other")
@REPORT
def compare(**options: Any) -> None:
    """Put the figures of two runs side by side.

    ONE and OTHER are runs of `raykube chaos report`, or files that `raykube chaos run` or `raykube
    stress` have written with -o json.
    """
    _run("compare", **options)
