"""`raykube kubeconfig`: the administrator's kubeconfig on standard output."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli import clusters


def run(name: str) -> None:
    cluster = clusters.load_copy(name)
    click.echo(Path(cluster.path("kubeconfig")).read_text(encoding="utf-8"), nl=False)
