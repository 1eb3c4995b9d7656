"""`raykube down`: stops all components of a cluster in any state and removes its files."""

from __future__ import annotations

import contextlib
import shutil
import tempfile
from pathlib import Path

from actors.hosts import ray_head
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec
from cluster.lifecycle import shutdown
from cluster.lifecycle.directory import client_files, clusters, kubeconfig
from cluster.lifecycle.hosts import host_cleanup


def run(name: str, everything: bool, force: bool, quiet: bool) -> None:
    """Remove one cluster, or all of the user's clusters. Raises CommandError."""
    progress = Progress(quiet=quiet)
    for each in clusters.names() if everything else [name]:
        cluster = clusters.load(each)
        with progress.step(f"Removing cluster {each}"):
            remove(cluster, force=force)


def remove(cluster: ClusterSpec, *, force: bool = False) -> None:
    """Stop the cluster's processes, then remove its files and kubeconfig entries.

    Raises CommandError if a process may still be running. The directory is then kept for a retry.
    """
    shutdown.end(cluster, host_cleanup.end_pods, host_cleanup.remove_cluster, force=force)
    _forget_kubeconfig(cluster)
    clusters.forget(cluster.name)


def keep_logs(cluster: ClusterSpec) -> Path:
    """Copy the logs of the cluster and its private Ray head to a temporary directory."""
    target = Path(tempfile.mkdtemp(prefix=f"raykube-{cluster.name}-logs-"))
    shutil.copytree(cluster.path("logs"), target, dirs_exist_ok=True)
    if (head := ray_head.load(cluster.folder)) is not None:
        with contextlib.suppress(OSError):  # Ray may not have started, or may be rotating a log.
            shutil.copytree(head.logs, target / "ray")
    return target


def _forget_kubeconfig(cluster: ClusterSpec) -> None:
    recorded = client_files.recorded(cluster)
    if recorded.exists():
        kubeconfig.remove(Path(recorded.read_text()), cluster.name)
