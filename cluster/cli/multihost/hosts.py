"""Options and help of `raykube hosts`. The implementation in `hosts_commands` is imported
lazily.
"""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import OUTPUT, Seconds
from cluster.lab.harness.host_profiles import PROFILES

ANY_OPTIONS = {"ignore_unknown_options": True, "allow_interspersed_args": False}
HOST = click.argument("number", type=click.IntRange(1), metavar="HOST")


def _run(verb: str, **options: Any) -> None:
    getattr(importlib.import_module("cluster.cli.multihost.hosts_commands"), verb)(**options)


@click.group(epilog=EXIT_CODES)
def hosts() -> None:
    """Emulate several hosts on this one.

    \b
    raykube hosts create 3
    raykube hosts run 1 raykube up --ray-address auto --nodes auto
    raykube hosts run 2 kubectl get nodes
    raykube hosts off 3
    raykube hosts delete

    Each emulated host has its own processes, network, home directory and Ray node. Programs are
    shared with this host. Requires root.
    """


@hosts.command("create", epilog=EXIT_CODES)
@click.argument("count", type=click.IntRange(1, 50))
@click.option(
    "--profile",
    type=click.Choice(list(PROFILES)),
    default="root",
    show_default=True,
    help="The kind of host: its user, privileges, firewall and name resolution.",
)
def create(**options: Any) -> None:
    """Start COUNT hosts that form one Ray cluster."""
    _run("create", **options)


@hosts.command("list", epilog=EXIT_CODES)
@OUTPUT
def list_(**options: Any) -> None:
    """List the hosts, with their addresses."""
    _run("show", **options)


@hosts.command("run", epilog=EXIT_CODES, context_settings=ANY_OPTIONS)
@HOST
@click.argument("command", nargs=-1, required=True, type=click.UNPROCESSED)
def run(**options: Any) -> None:
    """Run a command on a host and exit with the command's exit code."""
    _run("run", **options)


@hosts.command("off", epilog=EXIT_CODES)
@HOST
@click.option("--discard", is_flag=True, help="Also erase its disk and change its address.")
def off(**options: Any) -> None:
    """Power off a host: all its processes are killed. By default, its home directory is kept."""
    _run("off", **options)


@hosts.command("on", epilog=EXIT_CODES)
@HOST
def on(**options: Any) -> None:
    """Power on a host and start Ray on it."""
    _run("on", **options)


@hosts.command("unplug", epilog=EXIT_CODES)
@HOST
@click.option("--for", "for_s", type=Seconds(), default="10s", show_default=True)
def unplug(**options: Any) -> None:
    """Disconnect a host from the network temporarily."""
    _run("unplug", **options)


@hosts.command("delete", epilog=EXIT_CODES)
def delete(**options: Any) -> None:
    """Stop all hosts and remove their files."""
    _run("delete", **options)
