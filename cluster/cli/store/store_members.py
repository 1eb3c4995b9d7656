"""`raykube store list-members`, `status`, `move-leader` and `replace-member`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import click

from actors import discovery
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.cli.tables import lines
from cluster.compose.store_access import AUX, MAIN, group_of
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.hosts import moves
from cluster.lifecycle.store import store_client
from raftstore.client import StoreClient
from raftstore.types import Member

MEMBER_COLUMNS = ("ID", "NAME", "ROLE", "PEER ADDRESS", "CLIENT ADDRESS")
STATUS_COLUMNS = (
    "NAME", "ADDRESS", "HEALTHY", "LEADER", "TERM", "REVISION", "INDEX", "APPLIED", "BYTES",
)  # fmt: skip


def show_members(name: str, output: str, aux: bool = False) -> None:
    """Print the store's members. Raises CommandError."""
    known = store_client.run(
        clusters.load_copy(name), StoreClient.member_list, AUX if aux else MAIN
    )
    if output == "json":
        click.echo(json.dumps([member._asdict() for member in known.members], indent=2))
        return
    click.echo(lines([MEMBER_COLUMNS, *map(_member_row, known.members)]))


def show_status(name: str, output: str, aux: bool = False) -> None:
    """Print the status of each store member. Raises CommandError."""
    found = store_client.run(clusters.load_copy(name), StoreClient.status, AUX if aux else MAIN)
    if not any(status.leader and status.leader == status.name for status in found):
        hint = f"unless an election is in progress, see `raykube doctor --name {name}`"
        click.echo(f"warning: no leader responded, so writes will fail; {hint}", err=True)
    if output == "json":
        click.echo(json.dumps([status._asdict() for status in found], indent=2))
        return
    rows = [
        (
            status.name or "-",
            status.address,
            "yes" if status.healthy else "no",
            status.leader or "-",
            str(status.term),
            str(status.revision),
            str(status.raft_index),
            str(status.applied_index),
            str(status.db_size_bytes),
        )
        for status in found
    ]
    click.echo(lines([STATUS_COLUMNS, *rows]))


def move_leader(name: str, member: str) -> None:
    """Transfer the store's leadership to `member`. Raises CommandError."""

    async def move(client: StoreClient) -> None:
        found = find((await client.member_list()).members, member)
        await client.move_leader(found.id)

    store_client.run(clusters.load(name), move, group_of(member))
    click.echo(f"{member} leads")


def replace_member(name: str, member: str, wait: float, if_foreign: bool) -> None:
    from cluster.lifecycle.store import store_replace

    cluster = clusters.load(name)
    if moves.replace_member(name, member, wait, Progress(), if_foreign=if_foreign):
        click.echo(f"{member} is in sync again and votes")
        for directory in store_replace.set_aside(cluster, member):
            click.echo(f"its old data is kept in {directory} and can be deleted")
    elif if_foreign:
        click.echo(f"{member} belongs to the store: there is nothing to replace")
    else:
        detail = discovery.read(cluster.folder).get(member, {}).get("detail") or "it responds"
        click.echo(f"{member} is healthy ({detail}): there is nothing to replace")


def find(members: Sequence[Member], name: str) -> Member:
    """Return the member with this name. Raises CommandError if there is none."""
    for member in members:
        if member.name == name:
            return member
    known = ", ".join(sorted(member.name or "(not started)" for member in members))
    raise CommandError(f"the store has no member named {name}", hint=f"there are: {known}")


def _member_row(member: Any) -> tuple[str, ...]:
    return (
        f"{member.id:x}",
        member.name or "(not started)",
        "learner" if member.learner else "voter",
        ",".join(member.peer_addresses),
        ",".join(member.client_addresses),
    )
