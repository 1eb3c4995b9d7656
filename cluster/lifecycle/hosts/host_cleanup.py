"""Stops a cluster's pods on a host, and removes the cluster directory from other hosts."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from actors import replica
from actors.process_metrics import open_files
from cluster.compose import HOME, copies
from cluster.engine.containers import killing
from cluster.kubelet.runtimes import reap
from cluster.lifecycle.directory import clusters
from cluster.rootless import namespaces, node

GRACE_S = 10.0
"""The grace period of pods when their cluster stops."""
_CLUSTER_FILES = (
    HOME,
    "cluster.json",
    "ports-*.json",
    "replica.lock",
    "pki/ca.crt",
    "nodes/node-*",
    "store/*store-*",
    "logs/node-*.log",
    "logs/store-*.log",
    "logs/standby-*.log",
    "logs/supervisor.log",
)
_ACTOR_TITLE = re.compile(rb"ray::(\S+ raykube-|ActorShell|SupervisorShell)")
"""Matches the title from `ray_process.set_title`, and those of earlier releases."""


def end_pods(folder: str, nodes: Iterable[str]) -> None:
    """Kill the pods of local nodes and remove their resources from this host. Raises OSError."""
    for name in nodes:
        _end(os.path.join(folder, "nodes", name), reap.reap)


def halt_pods(folder: str, nodes: Iterable[str]) -> None:
    """Stop the pods as a host shutdown would, keeping their data. Raises OSError."""
    data_dirs = [os.path.join(folder, "nodes", name) for name in nodes]
    apart = [each for each in data_dirs if namespaces.read(Path(each))]
    shared = [each for each in data_dirs if each not in apart]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda data_dir: _end(data_dir, reap.halt, GRACE_S), apart))
    killing.terminate(shared, GRACE_S)
    for data_dir in shared:
        _end(data_dir, reap.halt, 0)


def _end(data_dir: str, end: Callable[..., Any], *arguments: float) -> None:
    try:
        if os.path.exists(data_dir):
            node.call_inside(data_dir, f"{end.__module__}:{end.__name__}", data_dir, *arguments)
            node.stop_namespaces(data_dir)
    except OSError as error:
        raise OSError(f"pods of {os.path.basename(data_dir)} may still run: {error}") from error


def kill_actors(folder: str) -> None:
    """Kill the cluster's actors on this host directly, which works even if Ray's head is down.

    An actor is recognized as a Ray worker that has one of the cluster's log files open.
    """
    logs = os.path.realpath(os.path.join(folder, "logs"))
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if not _ACTOR_TITLE.match((process / "cmdline").read_bytes()):
                continue
            if logs in map(os.path.dirname, open_files(process)):
                os.kill(int(process.name), signal.SIGKILL)


def remove_cluster(folder: str, nodes: Iterable[str] | None = None) -> None:
    """Remove a cluster's pods and files from a host other than the one where `raykube up` ran.

    If `nodes` is None, remove the leftovers of an older cluster with the same name, whose deletion
    this host may have missed.
    """
    if nodes is None:
        if is_foreign(folder):
            raise FileExistsError(f"{folder} is not a cluster's directory: move it elsewhere")
        nodes = [path.name for path in Path(folder, "nodes").glob("*")]
    end_pods(folder, nodes)
    if not copies.is_primary(folder):  # The hosts do not share home directories.
        namespaces.remove_container_files(folder)
        shutil.rmtree(folder, ignore_errors=True)
        clusters.remove_home_if_unused(Path(folder).parent)


def is_foreign(folder: str) -> bool:
    """Return whether a directory has files, but none that shows it to be a cluster's directory."""
    if any(any(Path(folder).glob(pattern)) for pattern in _CLUSTER_FILES):
        return False
    return any(names for _, _, names in os.walk(folder))


def check_free(folder: str, cluster_id: str) -> None:
    """Raise FileExistsError if a cluster would overwrite files that are not its own."""
    if is_foreign(folder):
        raise FileExistsError(f"{folder} is not a cluster's directory: move it elsewhere")
    has_copy = copies.is_primary(folder) or copies.has_replica(folder)
    if has_copy and replica.read_term(copies.best(folder))[1] != cluster_id:
        raise FileExistsError(f"{folder} has another cluster of this name: move it elsewhere")


def remove_nodes(folder: str, nodes: Sequence[str]) -> None:
    """Remove nodes from this host, and the whole directory unless it has a store member's data."""
    if any(Path(folder, "store").glob("*")):
        end_pods(folder, nodes)
    else:
        remove_cluster(folder, nodes)
