"""Rebuilds the stores of a stopped cluster that have lost their quorum, from the best survivor.

The new directories are written next to the old ones. Saving the new store's ID in the cluster's
spec is the commit point: a repeated run starts again before it, and only finishes the renames after
it. The old members have another store ID, so they cannot rejoin.
"""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Any

from actors.placement import Machine
from actors.seams.disk import SystemDisk
from cluster import compose
from cluster.compose import ClusterSpec, control_plane_hosts
from cluster.compose.store_access import MAIN, StoreGroup
from cluster.lifecycle import intents
from cluster.lifecycle.errors import StoreLost
from cluster.lifecycle.hosts import shared_hosts
from cluster.lifecycle.intents import Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store import store_backup, store_directories
from cluster.lifecycle.store.store_directories import Directories
from raftstore import survivors
from raftstore.backup.saving import save, streamed
from raftstore.state import ReplicatedState
from raftstore.survivors import Copy

REVISION_BUMP = 1_000_000_000
"""Far more than a survivor can lag, so that no resource version is reused and watchers relist."""
_STAGED = ".recovered"
Locate = Callable[[ClusterSpec, Sequence[Machine]], Directories]


def lost_stores(
    cluster: ClusterSpec, directories: Directories
) -> dict[StoreGroup, dict[str, Copy]]:
    """Return the copies of each store that cannot elect a leader.

    Raises StoreLost if the main store has no survivor.
    """
    lost = {}
    for group in store_directories.groups_of(cluster):
        copies, store_id = directories.inspect(group), cluster.store_id(group)
        if group is MAIN and survivors.best(copies, store_id) is None:
            raise store_directories.loss_error(cluster, group, copies)
        if not survivors.can_elect(copies, store_id):
            lost[group] = copies
    return lost


def rebuild(
    cluster: ClusterSpec,
    used: Sequence[Machine],
    progress: Progress,
    locate: Locate = Directories.in_ray,
    *,
    live: Sequence[Machine] = (),
) -> ClusterSpec:
    """Rebuild the lost stores, and return the saved spec. This is idempotent.

    Raises LifecycleError, HostUnavailable or OSError.
    """
    former = locate(cluster, used)
    _install_all(cluster, former)
    lost = lost_stores(cluster, former)
    if not lost:
        progress.say("   a majority of the store has its data, so nothing is rebuilt")
    for group, copies in lost.items():
        backup = _save_survivor(cluster, group, former, copies, progress)
        if not all(map(former.is_reachable, former.members_of(group))):
            cluster = control_plane_hosts.without_absent_hosts(cluster, used, live, [group.kind])
            cluster = shared_hosts.with_ports(cluster, used, is_new=False, later=live)
        directories = locate(cluster, used)
        peers = compose.layout(cluster, used).addresses_of(group, group.peer_port)
        for member in peers:
            directories.call(member, discard_staged)
            intents.discard(
                cluster.folder, Operation.REPLACE_MEMBER, Operation.MOVE, subject=member
            )
        store_id = store_backup.distribute(
            backup, directories, peers, suffix=_STAGED, bump_revision=REVISION_BUMP
        )
        os.remove(backup)
        cluster = store_directories.record_id(cluster, group, store_id)
        _install_all(cluster, directories)
        progress.say(f"   the old directories are kept as {directories.root}/*.replaced-*")
    return cluster


def _save_survivor(
    cluster: ClusterSpec,
    group: StoreGroup,
    directories: Directories,
    copies: Mapping[str, Copy],
    progress: Progress,
) -> str:
    """Save the best copy as a backup file, and return its path."""
    for problem in survivors.problems(copies, cluster.store_id(group)):
        progress.warn(f"not using {problem}")
    survivor, path = survivors.best(copies, cluster.store_id(group)), cluster.path("recovery.db")
    try:
        pieces = directories.export(survivor) if survivor else _empty_export()
        saved = asyncio.run(save(SystemDisk(), path, streamed(pieces)))
    except survivors.UnusableCopy as error:
        hint = "restore a backup: `raykube up --name OTHER --restore BACKUP`"
        raise StoreLost(f"failed to read the data of {survivor}: {error}", hint=hint) from error
    if survivor:
        source = f"{survivor} at revision {saved.revision}"
        progress.warn(f"rebuilding the {group.kind} from {source}: any later writes are lost")
    else:
        progress.warn(f"the {group.kind} has no survivor, and starts empty")
    return path


def _empty_export() -> Iterator[Any]:
    head, _ = ReplicatedState().cut()
    yield head


def _install_all(cluster: ClusterSpec, directories: Directories) -> None:
    for group in store_directories.groups_of(cluster):
        for member in filter(directories.is_reachable, directories.members_of(group)):
            directories.call(member, install, cluster.store_id(group))


def discard_staged(disk: SystemDisk, directory: str) -> None:
    if disk.exists(directory + _STAGED):
        shutil.rmtree(directory + _STAGED)


def install(disk: SystemDisk, directory: str, store_id: str) -> None:
    """Put a member's staged directory in place if it belongs to the given store."""
    if survivors.identify_directory(disk, directory + _STAGED).problem(store_id):
        return
    if disk.exists(directory):
        label = survivors.identify_directory(disk, directory).member_id or "unknown"
        names = (f"{directory}.replaced-{label}-{number}" for number in count(1))
        disk.rename(directory, next(name for name in names if not disk.exists(name)))
    disk.rename(directory + _STAGED, directory)
    disk.sync_folder(str(Path(directory).parent))
