"""Stops everything that a node has started, for `raykube down` and simulated power cuts.

It uses only the records on disk, so it needs no kubelet and is idempotent.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Protocol

from actors import state_files
from actors.injection import Evidence
from cluster.engine import records
from cluster.engine.cgroups import detection
from cluster.engine.containers import killing
from cluster.engine.sandboxes import pod_networks
from cluster.engine.system import linux
from cluster.engine.system.host_mounts import mounts
from cluster.kubelet.network import node_network
from cluster.kubelet.runtimes import power_loss
from cluster.kubelet.volumes import local_store, prepared

CONTAINER_MANAGER = "container-manager.json"
"""The file in a node's directory that names its container runtime's endpoint."""


@dataclass(frozen=True)
class CleanupResult:
    processes: int
    mounts: int


class Reaper(Protocol):
    """Stops a node's pods in a container runtime. Methods raise OSError if the runtime is down."""

    def stop_all(self) -> int:
        """Kill all running containers and return their number."""
        ...

    def remove_all(self) -> int: ...

    def close(self) -> None: ...


def reap(data_dir: str) -> CleanupResult:
    """Kill the node's processes, unmount everything in `data_dir` and remove its pod files.

    Raises TimeoutError if a process survives SIGKILL for 10 s, or OSError if the container runtime
    does not respond.
    """
    data_dir = os.path.abspath(data_dir)
    _thaw(data_dir)
    managed = _managed(data_dir, remove=True)
    processes = managed + killing.kill_all(data_dir)
    unmounted = _unmount_all(data_dir)
    node_network.clear(data_dir)
    _remove_groups(data_dir)
    local_store.detach_all(data_dir)
    killing.remove_pod_directories(data_dir, keep_volumes=False)
    records.remove_tree(os.path.join(data_dir, "pods"))
    return CleanupResult(processes, unmounted)


def halt(data_dir: str, grace_s: float) -> int:
    """Stop the node's processes and unmount its volumes, as in an orderly host shutdown.

    Programs get SIGTERM, and SIGKILL after `grace_s`. Records, logs and volumes are kept, so the
    next kubelet sees the same state as after a reboot. This raises the same errors as `reap`.
    """
    data_dir = os.path.abspath(data_dir)
    killing.terminate([data_dir], grace_s)
    ended = power_off(data_dir)
    pod_networks.release_all(data_dir)
    _unmount_all(data_dir)
    node_network.clear(data_dir)
    _remove_groups(data_dir)
    local_store.detach_all(data_dir)
    killing.remove_pod_directories(data_dir, keep_volumes=True)
    return ended


def _remove_groups(data_dir: str) -> None:
    if (tree := detection.for_cleanup(data_dir)) is not None:
        tree.remove("")
        state_files.remove_record(os.path.join(data_dir, detection.RECORD))


def power_off(data_dir: str) -> int:
    """Kill all processes of the node as if its host had died. Records and files are kept."""
    data_dir = os.path.abspath(data_dir)
    node_network.forget_tables(data_dir)
    _thaw(data_dir)
    return _managed(data_dir, remove=False) + killing.kill_all(data_dir)


def cut_power(data_dir: str, unsynced: str, connections: str = "Drop") -> Evidence:
    """Complete a node's power cut, which a responsive kubelet has begun by freezing its pods.

    The arguments are the fields of a fault's `powerOff`.
    """
    uids = records.pod_uids(data_dir)
    power_loss.mark(data_dir)
    try:
        for uid in uids:
            power_loss.mark(data_dir, uid)
            if connections == "Drop":
                power_loss.disconnect(data_dir, uid)
        power_off(data_dir)
        return prepared.cut_power(data_dir, uids, unsynced)
    finally:
        power_loss.unmark(data_dir)


def _thaw(data_dir: str) -> None:
    """Thaw the node's cgroups, which a pause fault leaves frozen if its helper was killed."""
    if (tree := detection.for_cleanup(data_dir)) is not None:
        tree.thaw_all()


def _managed(data_dir: str, *, remove: bool) -> int:
    """Stop the node's containers in its container runtime, if it has one."""
    path = os.path.join(data_dir, CONTAINER_MANAGER)
    if (found := state_files.salvage_record(path, dict)) is None:
        return 0
    reaper = _reaper(found["runtime"], data_dir, found["endpoint"])
    try:
        ended = reaper.remove_all() if remove else reaper.stop_all()
    finally:
        reaper.close()
    if remove:
        state_files.remove_record(path)
    return ended


def _reaper(runtime: str, data_dir: str, endpoint: str) -> Reaper:
    if runtime == "docker":
        from cluster.kubelet.runtimes.docker import reaping as of_docker

        return of_docker.Reaper(data_dir, endpoint)
    from cluster.kubelet.runtimes.cri import reaping as of_cri

    return of_cri.Reaper(data_dir, endpoint)


def record(data_dir: str, runtime: str, endpoint: str) -> None:
    """Record the node's container runtime before the first pod is created."""
    path = os.path.join(data_dir, CONTAINER_MANAGER)
    state_files.write_record(path, {"runtime": runtime, "endpoint": endpoint})


def _unmount_all(data_dir: str) -> int:
    prepared.stop_all(data_dir)
    points = [point for point, _ in mounts() if (point + "/").startswith(data_dir + "/")]
    for point in reversed(points):
        linux.unmount(point, linux.MNT_DETACH)
    return len(points)
