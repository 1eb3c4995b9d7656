"""`raykube kubeconfig`: prints the administrator's kubeconfig."""

from __future__ import annotations

from pathlib import Path

import click

from cluster.cli.progress import Progress
from cluster.lifecycle.directory import clusters, kubeconfig, kubeconfig_exports, user_kubeconfig


def run(name: str) -> None:
    cluster = clusters.load_copy(name)
    click.echo(Path(cluster.path("kubeconfig")).read_text(encoding="utf-8"), nl=False)


def export(name: str, path: str) -> None:
    """Merge the cluster's context into a file. Raises LifecycleError."""
    target = Path(path) if path else user_kubeconfig.default_path()
    kubeconfig_exports.export(clusters.load_copy(name), target, Progress())
    click.echo(f"The current context in {target} is {kubeconfig.context_name(name)}.", err=True)
