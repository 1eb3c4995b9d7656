"""Creates and inspects the data directories of store members, on whichever host has them.

The members of a cluster never found a store themselves. A creation, a restore or a recovery writes
their directories, and records the store's random ID in the cluster's spec.
"""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, TypeVar, cast

from actors import state_files
from actors.placement import Machine, find
from actors.seams.disk import SystemDisk
from cluster import compose
from cluster.compose import ClusterSpec
from cluster.compose.layout import Layout
from cluster.compose.store_access import AUX, MAIN, StoreGroup, group_of
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import StoreLost
from raftstore import survivors
from raftstore.identity import format_id
from raftstore.raft import folder
from raftstore.state import ReplicatedState
from raftstore.survivors import Copy

T = TypeVar("T")
CHUNK_BYTES = 16 << 20
"""The most data that one Ray call sends to a member's host."""
_DISK = SystemDisk()


@dataclass(frozen=True)
class Directories:
    """The data directories of a cluster's members. Calls to other hosts raise HostUnavailable."""

    root: str
    members: Sequence[str]
    remote: Mapping[str, Machine]
    """The hosts of the members that are not on this host."""

    @classmethod
    def in_ray(cls, cluster: ClusterSpec, used: Sequence[Machine]) -> Directories:
        """Locate the directories in the Ray cluster that this process is connected to."""
        from actors.hosts import ray as ray_host

        live, layout = ray_host.machines(), compose.layout(cluster, used)
        own = ray_host.own_machine(live)
        hosts = {
            member.name: find(member.machine, live) or replace(member.machine, away=True)
            for member in (*layout.members, *layout.aux_members)
        }
        remote = {name: host for name, host in hosts.items() if host != own}
        return cls(cluster.path("store"), list(hosts), remote)

    def members_of(self, group: StoreGroup) -> list[str]:
        return [member for member in self.members if group_of(member) is group]

    def is_reachable(self, member: str) -> bool:
        return member not in self.remote or not self.remote[member].away

    def call(self, member: str, function: Callable[..., T], *arguments: Any) -> T:
        """Call `function(disk, directory, *arguments)` on a member's host."""
        arguments = _DISK, f"{self.root}/{member}", *arguments
        if member not in self.remote:
            return function(*arguments)
        from actors.hosts import ray as ray_host

        return cast(T, ray_host.ask(self.remote[member], _name_of(function), *arguments))

    def identify(self, group: StoreGroup) -> dict[str, Copy]:
        """Read only the IDs of a store's directories, which is fast for a store of any size."""
        return self._survey(group, survivors.identify_directory)

    def inspect(self, group: StoreGroup) -> dict[str, Copy]:
        return self._survey(group, survivors.inspect_directory)

    def _survey(self, group: StoreGroup, read: Callable[..., Copy]) -> dict[str, Copy]:
        copies = {}
        for member in self.members_of(group):
            if self.is_reachable(member):
                copies[member] = self.call(member, read)
            else:
                host = self.remote[member].host or self.remote[member].address
                copies[member] = Copy(damage=f"its host {host} is not in the Ray cluster")
        return copies

    def export(self, member: str) -> Iterator[Any]:
        """Return a member's state after its whole log. Raises UnusableCopy."""
        if member not in self.remote:
            return self.call(member, survivors.export_directory)
        from actors.hosts import ray as ray_host

        function = _name_of(stream_export)
        return ray_host.follow(self.remote[member], function, _DISK, f"{self.root}/{member}")

    def deliver(self, member: str, source: Path, suffix: str = "") -> None:
        """Move a new local directory to the member's host, as its directory with this suffix."""
        if member not in self.remote:
            source.rename(f"{self.root}/{member}{suffix}")
            _DISK.sync_folder(self.root)
            return
        for path in source.iterdir():
            with path.open("rb") as file:
                while chunk := file.read(CHUNK_BYTES):
                    self.call(member, receive, suffix, path.name, file.tell() - len(chunk), chunk)
        shutil.rmtree(source)


def _name_of(function: Callable[..., Any]) -> str:
    return f"{function.__module__}:{function.__name__}"


def stream_export(disk: SystemDisk, directory: str) -> Iterator[Any]:
    # Ray calls `send`, which only a generator has.
    return (piece for piece in survivors.export_directory(disk, directory))


def receive(
    disk: SystemDisk, directory: str, suffix: str, name: str, offset: int, chunk: bytes
) -> None:
    """Durably append a chunk to a file in a member's data directory.

    Raises OSError if this is the first chunk and the file already exists.
    """
    directory += suffix
    state_files.make_directory(directory)
    flags = os.O_APPEND if offset else os.O_CREAT | os.O_EXCL
    with os.fdopen(os.open(f"{directory}/{name}", os.O_WRONLY | flags, 0o600), "wb") as file:
        file.write(chunk)
        file.flush()
        os.fsync(file.fileno())
    disk.sync_folder(directory)


def groups_of(cluster: ClusterSpec) -> list[StoreGroup]:
    return [MAIN, AUX] if cluster.aux_store else [MAIN]


def record_id(cluster: ClusterSpec, group: StoreGroup, store_id: str) -> ClusterSpec:
    return clusters.save(replace(cluster, store_ids=cluster.store_ids | {group.kind: store_id}))


def found_empty(directories: Directories, layout: Layout, group: StoreGroup) -> str:
    """Write the directories of a new, empty store, and return its ID."""
    peers = layout.addresses_of(group, group.peer_port)
    founders, token = {name: (peer,) for name, peer in peers.items()}, secrets.token_hex(8)
    [store_id] = {
        directories.call(name, initialize, folder.BootstrapConfig(name, founders, token))
        for name in founders
    }
    return store_id


def initialize(disk: SystemDisk, directory: str, bootstrap: folder.BootstrapConfig) -> str:
    state_files.make_directory(directory)
    head, _ = ReplicatedState().cut()
    identity = folder.begin(disk, directory, bootstrap, head, 1 + secrets.randbits(62))
    assert identity is not None, "a founder has an identity"
    return format_id(identity.cluster)


def adopt_ids(cluster: ClusterSpec, directories: Directories) -> ClusterSpec:
    """Record the IDs of the stores that an older release has created. Raises StoreLost."""
    for group in groups_of(cluster):
        if not cluster.store_id(group):
            try:
                store_id = survivors.common_store_id(directories.inspect(group))
            except survivors.UnusableCopy as error:
                hint = f"move the directories of the wrong store out of {directories.root}"
                raise StoreLost(str(error), hint=f"{hint}, then try again") from error
            cluster = record_id(cluster, group, store_id) if store_id else cluster
    return cluster


def check_quorum(
    cluster: ClusterSpec, directories: Directories, *, reads_logs: bool = False
) -> None:
    """Raise StoreLost if too few members have their directory to elect a leader.

    Unless `reads_logs` is set, logs are read only if a directory is missing or of another store.
    """
    for group in groups_of(cluster):
        store_id = cluster.store_id(group)
        if reads_logs or survivors.problems(directories.identify(group), store_id):
            copies = directories.inspect(group)
            if not survivors.can_elect(copies, store_id):
                raise loss_error(cluster, group, copies)


def loss_error(cluster: ClusterSpec, group: StoreGroup, copies: Mapping[str, Copy]) -> StoreLost:
    store_id = cluster.store_id(group)
    survivor = survivors.best(copies, store_id)
    recover = f"`raykube store recover --name {cluster.name}`"
    if survivor is not None:
        extent, remedy = "its quorum", f"{recover} rebuilds the store from {survivor}"
    elif group is AUX:
        extent, remedy = "all its data", f"{recover} creates an empty auxiliary store"
    else:
        extent, remedy = "all its data", "run `raykube up --name OTHER --restore BACKUP`"
    text = f"the {group.kind} of cluster {cluster.name} has lost {extent}:"
    return StoreLost(
        "\n  ".join([text, *survivors.problems(copies, store_id)]),
        hint=f"bring these directories back. If they are lost for good, {remedy}",
    )
