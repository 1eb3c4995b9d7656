"""`raykube store`: options and help; what the verbs do is in the modules `store_*`, imported late.

A module that has commands of its own adds them here: `store.add_command(...)`.
"""

from __future__ import annotations

import importlib
from typing import Any

import click

from cluster.cli.errors import EXIT_CODES
from cluster.cli.options import OUTPUT, Seconds, of_cluster, of_copy


def _run(module: str, verb: str, **options: Any) -> None:
    getattr(importlib.import_module(f"cluster.cli.store_{module}"), verb)(**options)


@click.group(epilog=EXIT_CODES)
def store() -> None:
    """Look after the store (the etcd role): its members, who leads."""


@store.command("members")
@of_copy
@OUTPUT
def members(**options: Any) -> None:
    """List the members: their ids and addresses, and who votes."""
    _run("members", "show_members", **options)


@store.command("status")
@of_copy
@OUTPUT
def status(**options: Any) -> None:
    """Show each member's health, leader, term, revision, applied index and size."""
    _run("members", "show_status", **options)


@store.command("move-leader", epilog=EXIT_CODES)
@of_cluster
@click.argument("member")
def move_leader(**options: Any) -> None:
    """Hand leadership to MEMBER, e.g. `raykube store move-leader store-1`."""
    _run("members", "move_leader", **options)


@store.command("replace-member", epilog=EXIT_CODES)
@of_cluster
@click.argument("member")
@click.option("--wait", type=Seconds(), default="5m", show_default=True,
              help="How long copying the data from the others may take.")  # fmt: skip
@click.option("--if-foreign", is_flag=True, hidden=True,
              help="Only if the member responds with an id that the store lacks.")  # fmt: skip
def replace_member(**options: Any) -> None:
    """Copy the data to MEMBER from the others, if its folder is damaged or lost.

    The member is removed and added again with an empty folder, and votes once it has all data. Its
    old folder is renamed, not deleted. If the command is interrupted, run it again.
    """
    _run("replace", "replace_member", **options)


@store.command("snapshot", epilog=EXIT_CODES)
@of_copy
@click.argument("file", type=click.Path(dir_okay=False))
def snapshot(**options: Any) -> None:
    """Save all objects to FILE, in etcd's format (`etcdctl snapshot status FILE`).

    One responding member is enough. Without a quorum the backup may lack the last writes.
    """
    _run("backup", "snapshot", **options)


@store.command("restore", epilog=EXIT_CODES)
@click.argument("file", type=click.Path(exists=True, dir_okay=False))
@click.option("--to", required=True, metavar="FOLDER", type=click.Path(file_okay=False),
              help="Create the members' folders in this one.")  # fmt: skip
@click.option("--member", required=True, multiple=True, metavar="NAME=HOST:PORT",
              help="A member of the new store, and where the others reach it; repeat.")  # fmt: skip
@click.option("--bump-revision", type=click.IntRange(0), default=0, metavar="N",
              help="Add N to the revision and compact all before it, so that watchers that have "
              "seen newer revisions than FILE has start anew.")  # fmt: skip
@click.option("--skip-hash-check", is_flag=True,
              help="Accept a database that was copied from a data folder of etcd.")  # fmt: skip
def restore(**options: Any) -> None:
    """Create the data folders of a new store from FILE, a backup of this store or of an etcd.

    For a whole cluster use `raykube up --restore FILE`.
    """
    _run("backup", "restore_folders", **options)
