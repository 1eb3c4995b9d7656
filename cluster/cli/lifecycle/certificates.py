"""`raykube certificates`."""

from __future__ import annotations

import datetime
import json
import math

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import OUTPUT, QUIET, of_cluster
from cluster.cli.progress import Progress


@click.group()
def certificates() -> None:
    """Show and renew the cluster's certificates."""


@certificates.command(name="list", epilog=EXIT_CODES)
@of_cluster
@OUTPUT
def list_(name: str, output: str) -> None:
    """List the cluster's certificates, ordered by expiry date."""
    from cluster.lifecycle.directory import certificate_files, clusters

    issued = sorted(certificate_files.issued(clusters.load(name)), key=lambda each: each.ends)
    if output == "json":
        rows = [{"name": c.name, "user": c.user, "expires": c.ends.isoformat()} for c in issued]
        click.echo(json.dumps(rows))
        return
    now = datetime.datetime.now(datetime.UTC)
    for each in issued:
        days = (each.ends - now).days
        click.echo(f"{each.ends:%Y-%m-%d}  {days:>5} days  {each.user:<36} {each.name}")


@certificates.command(epilog=EXIT_CODES)
@of_cluster
@click.option("--within", "within_days", type=click.IntRange(0), default=30, show_default=True,
              metavar="DAYS", help="Renew certificates that expire within this time.")  # fmt: skip
@click.option("--all", "everything", is_flag=True, help="Renew every certificate.")
@QUIET
def renew(name: str, within_days: int, everything: bool, quiet: bool) -> None:
    """Renew certificates, restarting their components one at a time."""
    from cluster.lifecycle import certificate_renewal

    progress = Progress(quiet=quiet)
    if not certificate_renewal.renew(
        name, math.inf if everything else within_days * 86400, progress
    ):
        progress.say(f"No certificate expires within {within_days} days.")
