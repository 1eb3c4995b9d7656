"""Stops everything that a node has started, for `raykube down` and simulated power cuts.

It uses only the records on disk, so it needs no kubelet and is idempotent.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Protocol

from actors import state_files
from actors.injection import Evidence
from cluster.kubelet.cgroups import detection
from cluster.kubelet.network import node_network, pod_networks
from cluster.kubelet.runtimes import launcher, pod_directories, power_loss, records, root_copies
from cluster.kubelet.runtimes.helpers import external, linux
from cluster.kubelet.runtimes.helpers.shim import KILL_NOW
from cluster.kubelet.runtimes.host_mounts import mounts
from cluster.kubelet.volumes import local_store, prepared

_DEATH_TIMEOUT_S = 10.0
_RECORDING_S = 2.0
_KILLERS = 16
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
    processes = managed + _kill_all(data_dir)
    unmounted = _unmount_all(data_dir)
    node_network.clear(data_dir)
    _remove_groups(data_dir)
    local_store.detach_all(data_dir)
    _remove_pod_directories(data_dir, keep_volumes=False)
    records.remove_tree(os.path.join(data_dir, "pods"))
    return CleanupResult(processes, unmounted)


def halt(data_dir: str, grace_s: float) -> int:
    """Stop the node's processes and unmount its volumes, as in an orderly host shutdown.

    Programs get SIGTERM, and SIGKILL after `grace_s`. Records, logs and volumes are kept, so the
    next kubelet sees the same state as after a reboot. This raises the same errors as `reap`.
    """
    data_dir = os.path.abspath(data_dir)
    terminate([data_dir], grace_s)
    ended = power_off(data_dir)
    pod_networks.release_all(data_dir)
    _unmount_all(data_dir)
    node_network.clear(data_dir)
    _remove_groups(data_dir)
    local_store.detach_all(data_dir)
    _remove_pod_directories(data_dir, keep_volumes=True)
    return ended


def _remove_pod_directories(data_dir: str, *, keep_volumes: bool) -> None:
    for folder in filter(root_copies.copied_at_ns, records.folders(data_dir)):
        root_copies.remove(folder)
    for uid in records.pod_uids(data_dir):
        pod_directories.remove(os.path.join(data_dir, "pods", uid), keep_volumes=keep_volumes)


def terminate(data_dirs: Iterable[str], grace_s: float) -> None:
    """Send all containers of these nodes their stop signal, and wait until they have exited.

    Each container gets `grace_s`, or its pod's grace period if that is shorter, and is then killed.
    """
    deadlines: dict[records.Process, float] = {}
    for folder in (each for data_dir in data_dirs for each in records.folders(data_dir)):
        if shim := _alive(folder):
            own_s = (records.read_json(folder, "spec.json") or {}).get("grace_s", grace_s)
            deadlines[shim] = time.monotonic() + min(grace_s, own_s)
            with contextlib.suppress(ProcessLookupError):
                os.kill(shim.pid, signal.SIGTERM)
    for shim in sorted(deadlines, key=deadlines.__getitem__):
        _wait_for_exit(shim, deadlines[shim])
        _kill([shim], KILL_NOW)  # The shim kills its container, and records when it exited.
    recording_deadline = time.monotonic() + _RECORDING_S
    for shim in deadlines:
        _wait_for_exit(shim, recording_deadline)


def _wait_for_exit(process: records.Process, deadline: float) -> None:
    while process.is_alive() and time.monotonic() < deadline:
        time.sleep(0.01)


def _alive(folder: str) -> records.Process | None:
    process = records.process_of(folder)
    return process if process is not None and process.is_alive() else None


def _remove_groups(data_dir: str) -> None:
    if (tree := detection.for_cleanup(data_dir)) is not None:
        tree.remove("")
        state_files.remove_record(os.path.join(data_dir, detection.RECORD))


def power_off(data_dir: str) -> int:
    """Kill all processes of the node as if its host had died. Records and files are kept."""
    data_dir = os.path.abspath(data_dir)
    node_network.forget_tables(data_dir)
    _thaw(data_dir)
    return _managed(data_dir, remove=False) + _kill_all(data_dir)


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


def kill_container(folder: str) -> int:
    """Kill a container and its shim, and delete its state in the OCI runtime.

    This call blocks, and returns the number of processes killed. Raises TimeoutError if a process
    survives SIGKILL for 10 s.
    """
    if records.process_of(folder) is None:
        # A shim may be about to start. Without this file, it exits before it runs anything.
        with contextlib.suppress(FileNotFoundError):
            os.unlink(os.path.join(folder, "config.json"))
    found: list[records.Process] = []
    for process in (records.process_of(folder), records.init_of(folder)):
        if process is not None and process.is_alive() and process not in found:
            found += [process, *stop_family(process.pid)]
    # proot comes last, because its tracees would otherwise continue on the host's paths.
    tracer = (records.read_json(folder, "init.json") or {}).get("tracer")
    _kill(sorted(found, key=lambda process: process.pid == tracer))
    _wait_gone(found)
    if records.read_json(folder, "exit.json") is None:
        external.delete(folder, records.read_json(folder, "spec.json") or {})
    return len(found)


def _kill_all(data_dir: str) -> int:
    folders = list(records.folders(data_dir))
    with ThreadPoolExecutor(_KILLERS) as pool:
        killed = sum(pool.map(kill_container, folders))
    strays = _find_processes(_is_marked, data_dir)
    if not all(map(records.process_of, folders)):
        for helper in _find_processes(_is_helper, data_dir):
            strays += [helper, *stop_family(helper.pid)]
    _kill(strays)
    _wait_gone(strays)
    groups = detection.for_cleanup(data_dir)
    last = groups.kill("") if groups is not None else 0
    return killed + len(strays) + last


def stop_family(pid: int) -> list[records.Process]:
    """Stop a process and its descendants, so that none forks unseen, and list the descendants."""
    found, parents = [], [pid]
    while parents:
        parent = parents.pop()
        with contextlib.suppress(ProcessLookupError):
            os.kill(parent, signal.SIGSTOP)
        for child in linux.children(parent):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                found.append(records.Process(child, linux.start_ticks(child)))
                parents.append(child)
    return found


def _find_processes(matches: Callable[[str, bytes], bool], data_dir: str) -> list[records.Process]:
    found = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            if matches(name, os.fsencode(data_dir) + b"/"):
                found.append(records.Process(int(name), linux.start_ticks(int(name))))
    return found


def _is_helper(pid: str, directory: bytes) -> bool:
    """Recognize the node's shims by their arguments, even if their records are lost."""
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        arguments = file.read().split(b"\0")
    if launcher.BOOT.encode() not in arguments or directory + b"pods" not in arguments:
        return False
    # A cluster in a container on this host may have the same path.
    return os.path.samefile(f"/proc/{pid}/root".encode() + directory, directory)


def _is_marked(pid: str, directory: bytes) -> bool:
    """Recognize unisolated containers by their environment, even if their shim is gone."""
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return b"\0RAYKUBE_MOUNTS=" + directory in b"\0" + file.read()
    except PermissionError:
        # The node's HAProxy changes its user. Root in a container lacks CAP_SYS_PTRACE, and can
        # then read only its arguments.
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return os.geteuid() == 0 and b"haproxy\0-D\0-C\0" + directory in file.read()


def _kill(processes: list[records.Process], number: int = signal.SIGKILL) -> None:
    for process in processes:
        if process.is_alive():
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, number)


def _wait_gone(processes: list[records.Process]) -> None:
    deadline = time.monotonic() + _DEATH_TIMEOUT_S
    while any(process.is_alive() for process in processes):
        if time.monotonic() > deadline:
            raise TimeoutError("a container's process did not exit after SIGKILL")
        time.sleep(0.005)


def _unmount_all(data_dir: str) -> int:
    prepared.stop_all(data_dir)
    points = [point for point, _ in mounts() if (point + "/").startswith(data_dir + "/")]
    for point in reversed(points):
        linux.unmount(point, linux.MNT_DETACH)
    return len(points)
