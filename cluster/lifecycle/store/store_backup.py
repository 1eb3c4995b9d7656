"""Saves a store's backup, checks it, and restores it."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from itertools import chain
from pathlib import Path

from actors.seams import system_seams
from cluster import compose
from cluster.compose import backups, readdressing
from cluster.compose.layout import Layout
from cluster.compose.readdressing import RangeTooSmall, Readdressing
from cluster.compose.store_access import MAIN
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import AlreadyExists, InvalidRequest, LifecycleError, UnusableBackup
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store.store_directories import Directories
from cluster.storage.encryption import config
from cluster.storage.encryption.store import decrypt
from raftstore import survivors
from raftstore.backup.file import Backup
from raftstore.backup.records import InvalidBackup
from raftstore.backup.restoring import Edit, FolderInUse, Restored, restore
from raftstore.errors import StoreError


def snapshot(cluster: compose.ClusterSpec, file: str) -> backups.Backup:
    """Save a backup of the cluster's store to `file`. Raises LifecycleError."""
    data_root = str(clusters.folder(cluster.name) / "store")  # `cluster.folder` may be a replica.
    try:
        with _reported(file):
            return asyncio.run(
                backups.take(cluster.folder, data_root, cluster.store_id(MAIN), file)
            )
    except StoreError as error:
        hint = f"see `raykube store status --name {cluster.name}`"
        raise LifecycleError(f"failed to save {file}: {error}", hint=hint) from error


def encryption_keys(file: str) -> bytes:
    """Return the EncryptionConfiguration that was saved next to a backup, if there is one."""
    path = Path(file + backups.KEYS)
    return path.read_bytes() if path.exists() else b""


async def _parse_keys(keys: bytes, path: str) -> config.Rules:
    """Parse an EncryptionConfiguration. The client of a KMS plugin needs a running event loop."""
    rules = config.parse(keys, path, system_seams())
    await rules.stop()
    return rules


def check_decryptable(file: str, progress: Progress) -> None:
    """Raise UnusableBackup unless the keys next to a backup decrypt all its current objects."""
    path = file + backups.KEYS
    hint = f"put the EncryptionConfiguration that was saved with the backup at {path}"
    try:
        keys = encryption_keys(file)
        rules = asyncio.run(_parse_keys(keys, path)) if keys else config.Rules([])
    except (ValueError, LookupError) as error:
        raise UnusableBackup(f"failed to read the backup's keys: {error}", hint=hint) from None
    remote = tuple(provider.prefix for provider in rules.remote)
    if remote:
        progress.warn("the backup's objects that a KMS plugin encrypts were not checked")
    unreadable: set[bytes] = set()
    with _reported(file), closing(system_seams().disk.open(file)) as opened:
        backup = Backup(opened, checked=True)
        if backup.origin is not None and not backup.origin.has_quorum:
            progress.warn(f"{file} was saved without a quorum, and may lack the last writes")
        for record in chain.from_iterable(backup.records()):
            unreadable.discard(record.key)
            if (
                record.version
                and not record.value.startswith(remote)
                and not decrypt(rules, record)
            ):
                unreadable.add(record.key)
    if unreadable:
        cause = "has other keys" if keys else "is missing or empty"
        example = min(unreadable).decode(errors="replace")
        text = f"failed to decrypt {len(unreadable)} of the objects in {file}, such as {example}"
        raise UnusableBackup(f"{text}: {path} {cause}", hint=hint)


def restore_cluster(
    cluster: compose.ClusterSpec,
    layout: Layout,
    keys: compose.Keys,
    directories: Directories,
    file: str,
    *,
    progress: Progress,
) -> str:
    """Found a cluster's main store from a backup, and return the store's ID.

    Raises LifecycleError or HostUnavailable.
    """
    if cluster.aux_store:
        left_out = " and ".join(cluster.aux_store)
        progress.warn(f"{left_out} are not restored into the auxiliary store")
    has_volumes = Path(file + backups.VOLUMES).exists()
    edit = Readdressing(cluster, layout, keys.authority.certificate, has_volumes)
    peers = layout.addresses_of(MAIN, MAIN.peer_port)
    store_id = distribute(file, directories, peers, edit=edit)
    if edit.volumes_on_hosts and not has_volumes:
        progress.warn(
            f"the backup lacks the data of local volumes ({len(edit.volumes_on_hosts)}): their "
            "pods get empty volumes, or stay Pending if the volume's node or host is gone"
        )
    return store_id


def check_volumes_are_readable(file: str) -> None:
    """Raise UnusableBackup if a restore could not mark the PersistentVolumes as unrestored."""
    encrypted: set[bytes] = set()
    with _reported(file), closing(system_seams().disk.open(file)) as opened:
        for record in chain.from_iterable(Backup(opened, checked=True).records()):
            encrypted.discard(record.key)
            is_volume = record.key.startswith(readdressing.VOLUMES.encode())
            if is_volume and record.version and not record.value.startswith(readdressing.PLAIN):
                encrypted.add(record.key)
    if encrypted:
        hint = "remove persistentvolumes from pki/encryption.yaml, and write them again"
        raise UnusableBackup("a restore cannot change encrypted PersistentVolumes", hint=hint)


def distribute(
    file: str,
    directories: Directories,
    peers: Mapping[str, str],
    *,
    suffix: str = "",
    bump_revision: int = 0,
    edit: Edit | None = None,
) -> str:
    """Restore a backup into a directory on each member's host, and return the new store's ID."""
    staging = Path(directories.root, ".staging")
    shutil.rmtree(staging, ignore_errors=True)  # An interrupted run may have left it.
    staging.parent.mkdir(mode=0o700, exist_ok=True)
    folders = {name: str(staging / name) for name in peers}
    restore_directories(file, folders, peers, bump_revision, edit=edit)
    store_id = survivors.identify_directory(system_seams().disk, min(folders.values())).store_id
    for name, source in folders.items():
        directories.deliver(name, Path(source), suffix)
    staging.rmdir()
    return store_id


def restore_directories(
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


@contextmanager
def _reported(file: str) -> Iterator[None]:
    try:
        yield
    except InvalidBackup as error:
        raise UnusableBackup(f"{file} is not a usable backup: {error}") from error
    except RangeTooSmall as error:
        hint = "give a larger --service-cluster-ip-range"
        raise InvalidRequest(str(error), hint=hint) from error
    except FolderInUse as error:
        raise AlreadyExists(str(error), hint="restore into a new directory") from error
