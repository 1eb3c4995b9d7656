"""The options and help of `raykube dashboard`. The implementation is in `dashboard_commands`."""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import of_cluster


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.inspection.dashboard_commands"), verb)(**options)


# The shared --name option would enter an ordinary user's namespaces, out of the browser's reach.
@click.command(epilog=EXIT_CODES)
@click.option("--name", default="default", show_default=True, envvar="RAYKUBE_NAME",
              help="The cluster's name.")  # fmt: skip
@click.option("--ray-address", default="", metavar="ADDRESS",
              help="Look for the cluster in this Ray cluster (`auto`: the one on this host), if "
              "its directory is not here.")  # fmt: skip
@click.option("--port", type=click.IntRange(0, 65535), default=0,
              help="The port on 127.0.0.1. By default, a free one.")  # fmt: skip
@click.option("--read-only", is_flag=True, help="Offer no actions that change the cluster.")
@click.option("--open/--no-open", "open_browser", default=None,
              help="Open the page in a browser. Default: if there is a terminal and a "
              "display.")  # fmt: skip
def dashboard(**options: Any) -> None:
    """Show a cluster live in a browser, until Ctrl-C.

    The printed URL contains a token. Anyone on this host who has it can disturb the cluster.
    """
    _run("serve", **options)


@click.command("dashboard-feed", hidden=True)
@of_cluster
@click.option("--once", is_flag=True)
@click.option("--run", default="")
def dashboard_feed(**options: Any) -> None:
    """Print the supervisor's reports and the runs, or one run's result, for `raykube dashboard`."""
    _run("print_feed", **options)
