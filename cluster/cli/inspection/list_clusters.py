"""`raykube list`: lists the user's clusters on this host."""

from __future__ import annotations

import json

import click

from cluster.cli.tables import lines
from cluster.lifecycle.directory import clusters, kubeconfig, state
from cluster.lifecycle.errors import LifecycleError

COLUMNS = ("NAME", "STATE", "NODES", "CONTEXT", "FOLDER")


def run(output: str) -> None:
    rows = [_row(name) for name in (*clusters.names(), *clusters.replicated_names())]
    if output == "json":
        click.echo(
            json.dumps([dict(zip(map(str.lower, COLUMNS), row, strict=True)) for row in rows])
        )
    elif rows:
        click.echo(lines([COLUMNS, *rows]))
    else:
        click.echo(f"no cluster in {clusters.home()}: `raykube up` creates one", err=True)


def _row(name: str) -> tuple[str, ...]:
    context, folder = kubeconfig.context_name(name), str(clusters.folder(name))
    try:
        cluster = clusters.load_copy(name)
        found = str(state.of(cluster)) if cluster.folder == folder else "replica"
    except (LifecycleError, OSError):
        return name, "unreadable", "", context, folder
    return name, found, str(cluster.nodes), context, folder
