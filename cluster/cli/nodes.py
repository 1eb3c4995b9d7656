"""`raykube nodes`: its options. `simulate` does the work, and is imported late."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import Seconds, of_cluster


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.simulate"), verb)(**options)


@click.group(epilog=EXIT_CODES)
def nodes() -> None:
    """Make simulated nodes, thousands if need be, and remove them again."""


@nodes.command("simulate", epilog=EXIT_CODES)
@of_cluster
@click.argument("count", type=click.IntRange(0, 20_000))
@click.option("--prefix", default="sim", show_default=True, help="Nodes are named PREFIX-NUMBER.")
@click.option("--zones", default="", metavar="A,B,...", help="Spread the nodes over these zones.")
@click.option("--cpu", default="4", show_default=True)
@click.option("--memory", default="32Gi", show_default=True)
@click.option("--pods", type=click.IntRange(1, 60_000), default=110, show_default=True)
@click.option("--label", "labels", multiple=True, metavar="KEY=VALUE")
@click.option("--taint/--no-taint", default=None,
              help="Taint the nodes with raykube.dev/simulated, to keep ordinary pods away: the "
              "default if the cluster has real nodes.")  # fmt: skip
@click.option("--behaviour", default="", metavar="YAML",
              help="What they and their pods do, e.g. '{boot: 1s, ready: 2s}'.")  # fmt: skip
@click.option("--rules", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
              help="A YAML list of behaviours for pods by label, owner or node.")  # fmt: skip
@click.option("--wait", type=Seconds(), default="5m", show_default=True,
              help="How long to wait until they are Ready; 0 does not wait.")  # fmt: skip
def simulate(**options: Any) -> None:
    """Add COUNT simulated nodes to a running cluster.

    By default a pod becomes Ready at once and stays so; a Job's pod succeeds after a second. The
    annotation raykube.dev/simulate of the pod or its node, or a rule, changes that:

    \b
    {start: 1s-3s, ready: 2s, stop: 1s}          how long things take
    {exit: {after: 30s, code: 1, share: 0.5}}    half of the containers crash after 30 s
    {failStart: {reason: ErrImagePull}}          containers that cannot be created
    {evict: {after: 1m}}                         the node evicts the pod
    {logs: {lines: ["tick {n}"], every: 1s}}     what `kubectl logs` shows
    {usage: {cpu: 80%, memory: 200Mi}}           of each container; by default half its requests
    {usage: {cpu: {0s: 100m, 5m: 2}, every: 10m}}          changes over time, and repeats
    {power: off}, {conditions: {DiskPressure: True}}, {boot: 10s}     of nodes
    """
    _run("simulate", **options)


@nodes.command("remove", epilog=EXIT_CODES)
@of_cluster
@click.argument("nodes", nargs=-1)
@click.option("--all", "everything", is_flag=True, help="Every simulated node.")
def remove(**options: Any) -> None:
    """Delete simulated nodes; controllers end their pods."""
    if not options["nodes"] and not options["everything"]:
        raise click.UsageError("say which NODES, or --all")
    _run("remove", **options)
