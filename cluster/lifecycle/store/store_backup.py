"""`raykube store snapshot` and `restore`, and `raykube up --restore`."""

from __future__ import annotations

import asyncio
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from actors.placement import Machine
from actors.seams import system_seams
from cluster import compose
from cluster.cli.errors import EXISTS, USAGE, CommandError
from cluster.compose import backups
from cluster.compose.readdressing import RangeTooSmall, Readdressing
from cluster.compose.store_access import MAIN
from cluster.lifecycle.directory import clusters
from raftstore.backup.records import InvalidBackup
from raftstore.backup.restoring import Edit, FolderInUse, Restored, restore
from raftstore.errors import StoreError

CHUNK_BYTES = 16 << 20
"""The most data that one Ray call sends to a member's host."""


def snapshot(name: str, file: str) -> None:
    """Save a backup of the cluster's store to `file`. Raises CommandError."""
    cluster = clusters.load_copy(name)
    try:
        with _reported(file):
            backup = asyncio.run(backups.take(cluster.folder, file))
    except StoreError as error:
        hint = f"see `raykube store status --name {name}`"
        raise CommandError(f"failed to save {file}: {error}", hint=hint) from error
    saved = backup.saved
    click.echo(f"{file}: revision {saved.revision}, {saved.records} records, verified")
    if backup.keys_file:
        click.echo(f"{backup.keys_file}: the keys of its Secrets; protect it like a password")
    if cluster.aux_store:
        click.echo(f"the auxiliary store ({', '.join(cluster.aux_store)}) is not in the backup")
    if not backup.has_quorum:
        text = f"the store has no quorum: the backup of {backup.member} may lack the last writes"
        click.echo(f"warning: {text}", err=True)


def keys_of(file: str) -> str:
    """Return the path of the file that holds a backup's Secret encryption keys."""
    return f"{file}{backups.KEYS}"


def restore_folders(
    file: str, to: str, member: Sequence[str], bump_revision: int, skip_hash_check: bool
) -> None:
    """Create the data directories of a new store from a backup. Raises CommandError."""
    peers = dict(map(_member, member))
    folders = {name: f"{to}/{name}" for name in peers}
    restored = _restore(file, folders, peers, bump_revision, checked=not skip_hash_check)
    click.echo(f"{', '.join(folders.values())}: {_summary(restored)}")


def restore_cluster(
    cluster: compose.ClusterSpec, plan: compose.Plan, own: Machine, file: str
) -> None:
    """Restore a backup into the data directory of each member, on that member's host.

    Raises CommandError or HostUnavailable.
    """
    members, peers = plan.layout.members, plan.layout.addresses_of(MAIN, MAIN.peer_port)
    if cluster.aux_store:
        left_out = " and ".join(cluster.aux_store)
        click.echo(f"warning: {left_out} are not restored into the auxiliary store", err=True)
    edit = Readdressing(cluster, plan.layout, plan.authority.certificate)
    with tempfile.TemporaryDirectory(dir=cluster.folder) as staging:
        _restore(file, {name: f"{staging}/{name}" for name in peers}, peers, edit=edit)
        for member in members:
            source, target = Path(staging, member.name), cluster.path("store", member.name)
            if member.machine == own:
                source.rename(target)
            else:
                _send(source, member.machine, target)
                shutil.rmtree(source)
    _sync(cluster.path("store"))


def _send(source: Path, host: Machine, target: str) -> None:
    from actors.hosts import ray as ray_host

    for path in source.iterdir():
        with path.open("rb") as file:
            while chunk := file.read(CHUNK_BYTES):
                place = target, path.name, file.tell() - len(chunk)
                ray_host.ask(host, f"{__name__}:receive", *place, chunk)


def receive(directory: str, name: str, offset: int, chunk: bytes) -> None:
    """Durably append a chunk to a file in a member's data directory.

    Raises OSError if this is the first chunk and the file already exists.
    """
    for each in (os.path.dirname(directory), directory):
        os.makedirs(each, mode=0o700, exist_ok=True)
    flags = os.O_APPEND if offset else os.O_CREAT | os.O_EXCL
    with os.fdopen(os.open(f"{directory}/{name}", os.O_WRONLY | flags, 0o600), "wb") as file:
        file.write(chunk)
        file.flush()
        os.fsync(file.fileno())
    _sync(directory, os.path.dirname(directory))


def _sync(*directories: str) -> None:
    for directory in directories:
        system_seams().disk.sync_folder(directory)


def _restore(
    file: str,
    folders: Mapping[str, str],
    peers: Mapping[str, str],
    bump_revision: int = 0,
    *,
    checked: bool = True,
    edit: Edit | None = None,
) -> Restored:
    disk = system_seams().disk
    with _reported(file):
        return restore(
            disk, file, folders, peers, checked=checked, bump_revision=bump_revision, edit=edit
        )


def _summary(restored: Restored) -> str:
    return f"revision {restored.revision}, compacted up to {restored.compacted_revision}"


def _member(text: str) -> tuple[str, str]:
    name, _, address = text.partition("=")
    host, _, port = address.rpartition(":")
    if not (name and host and port.isdecimal()) or "/" in name:
        raise CommandError(
            f"{text!r} is not a valid member", hint="give NAME=HOST:PORT", code=USAGE
        )
    return name, address


@contextmanager
def _reported(file: str) -> Iterator[None]:
    try:
        yield
    except InvalidBackup as error:
        raise CommandError(f"{file} is not a usable backup: {error}") from error
    except RangeTooSmall as error:
        hint = "give a larger --service-cluster-ip-range"
        raise CommandError(str(error), hint=hint, code=USAGE) from error
    except FolderInUse as error:
        raise CommandError(str(error), hint="restore into a new directory", code=EXISTS) from error
