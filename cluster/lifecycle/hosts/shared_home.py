"""Moves a cluster whose directory is on a shared file system to the hosts of a new Ray cluster.

All data of such a cluster is visible from every host, so any host can run any component. File locks
show whether the former hosts still use the data.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from actors import control, files, ports
from actors.placement import Machine, find
from cluster.compose import ClusterSpec, control_plane_hosts, copies, store_access
from cluster.lifecycle.directory import host_records
from cluster.lifecycle.errors import AlreadyExists
from cluster.lifecycle.hosts import host_cleanup, shared_hosts
from cluster.lifecycle.progress import Progress


def hosts_for_start(
    cluster: ClusterSpec, live: Sequence[Machine], progress: Progress
) -> tuple[ClusterSpec, list[Machine]]:
    """Return the spec and the hosts with which a cluster starts.

    Raises LifecycleError or HostUnavailable.
    """
    from actors.hosts import ray as ray_host

    recorded = host_records.recall(cluster.folder)
    joined = host_records.of_added(cluster.folder) if cluster.each_machine else []
    records = [*recorded, *joined]
    former = [record.machine for record in records]
    if not (have_changed(former, live) and _has_all_data(cluster)):
        return cluster, host_records.return_to(recorded, live)
    _check_unused(cluster, _supervisor_locks(cluster))
    halt = f"{host_cleanup.__name__}:halt_pods"
    for record in records:  # Pods outlive Ray, and their node may move to another host.
        if host := find(record.machine, live):
            ray_host.ask(host, halt, cluster.folder, record.nodes)
    _check_unused(cluster, _container_locks(cluster))
    hosts = _hosts_with_directory(cluster, live, progress)
    progress.say(f"   moving to {', '.join(sorted(host.address for host in hosts))}")
    for address in ports.addresses(cluster.folder) - {host.address for host in former}:
        ports.release(cluster.folder, address)
    cluster = with_nodes(cluster, [node for record in joined for node in record.nodes])
    cluster = control_plane_hosts.assign(replace(cluster, moved={}, ports={}), hosts)
    return shared_hosts.with_ports(cluster, hosts, is_new=True), hosts


def have_changed(former: Sequence[Machine], live: Sequence[Machine]) -> bool:
    """Return whether `live` is a new Ray cluster that lacks some of the former hosts.

    A host that has left a running Ray cluster keeps its components, because it may return.
    """
    is_new = {host.node_id for host in former}.isdisjoint(host.node_id for host in live)
    return is_new and any(find(host, live) is None for host in former)


def with_nodes(cluster: ClusterSpec, names: Iterable[str]) -> ClusterSpec:
    """Add nodes that joined at runtime to the spec, so that they move with their volumes."""
    indices = {*cluster.node_indices, *(int(name.rpartition("-")[2]) for name in names)}
    skipped = {*range(max(indices, default=0)), *cluster.removed_nodes} - indices
    return replace(cluster, nodes=len(indices), removed_nodes=sorted(skipped))


def is_idle(cluster: ClusterSpec) -> bool:
    """Return whether all of the cluster's files are visible here, and no host uses them."""
    locks = [*_supervisor_locks(cluster), *_container_locks(cluster)]
    return _has_all_data(cluster) and not any(map(files.is_locked, locks))


def _has_all_data(cluster: ClusterSpec) -> bool:
    """Return whether the other hosts, including all that hold data, wrote to this directory."""
    if not cluster.home or not Path(cluster.path(store_access.MAIN.members_file)).exists():
        return False
    members = store_access.all_places(cluster.folder).values()
    stores = {member.peer.rpartition(":")[0] for member in members}
    records = [*host_records.recall(cluster.folder), *host_records.of_added(cluster.folder)]
    others = {record.machine.address for record in records if not record.here}
    with_data = others & (stores | {record.machine.address for record in records if record.nodes})
    writers = others & ports.addresses(cluster.folder)
    return not others or (bool(writers) and with_data <= writers)


def _supervisor_locks(cluster: ClusterSpec) -> list[Path]:
    return [Path(cluster.folder, name) for name in (control.LOCK, copies.LOCK)]


def _container_locks(cluster: ClusterSpec) -> list[Path]:
    """Return the files that containers lock to keep their images."""
    return sorted(Path(cluster.image_store).glob("roots/*/lock"))


def _check_unused(cluster: ClusterSpec, locks: Iterable[Path]) -> None:
    for lock in filter(files.is_locked, locks):
        former = ", ".join(each.machine.address for each in host_records.recall(cluster.folder))
        raise AlreadyExists(
            f"processes of cluster {cluster.name} still run on its former hosts ({former})",
            hint=f"run `raykube stop` there, or cancel their job. If those hosts have crashed, "
            f"wait for the file server to release the lock, or delete {lock}",
        )


def _hosts_with_directory(
    cluster: ClusterSpec, live: Sequence[Machine], progress: Progress
) -> list[Machine]:
    """Return the hosts that see this cluster directory, and warn if they do not see its locks."""
    from actors.hosts import ray as ray_host

    with tempfile.NamedTemporaryFile(dir=cluster.folder, prefix=".probe-") as probe:
        lock = files.share_lock(Path(probe.name))
        try:
            results = ray_host.ask_each(live, f"{__name__}:inspect_probe", Path(probe.name))
        finally:
            os.close(lock)
    if (True, False) in results:
        text = f"locks in {cluster.folder} do not work across hosts: never start the cluster twice"
        progress.warn(text)
    return [host for host, (exists, _) in zip(live, results, strict=True) if exists]


def inspect_probe(path: Path) -> tuple[bool, bool]:
    return path.exists(), files.is_locked(path)
