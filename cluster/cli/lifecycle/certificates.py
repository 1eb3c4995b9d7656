"""Options of `raykube certificates`. The implementation is in `certificate_renewal`."""

from __future__ import annotations

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import QUIET, of_cluster


@click.group()
def certificates() -> None:
    """Show and renew the cluster's certificates."""


@certificates.command(name="list", epilog=EXIT_CODES)
@of_cluster
def list_(name: str) -> None:
    """List the certificates in the cluster directory, ordered by expiry date."""
    from cluster.lifecycle import certificate_renewal

    certificate_renewal.show(name)


@certificates.command(epilog=EXIT_CODES)
@of_cluster
@click.option("--within", "within_days", type=click.IntRange(0), default=30, show_default=True,
              metavar="DAYS", help="Renew certificates that expire within this time.")  # fmt: skip
@click.option("--all", "everything", is_flag=True, help="Renew every certificate.")
@QUIET
def renew(name: str, within_days: int, everything: bool, quiet: bool) -> None:
    """Renew certificates and restart the components that use them, one at a time."""
    from cluster.lifecycle import certificate_renewal

    certificate_renewal.renew(name, within_days, everything, quiet)
