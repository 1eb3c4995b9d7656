"""Stops a cluster's pods on a host, and removes the cluster directory from other hosts."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from cluster.kubelet.runtimes import reap

GRACE_S = 10.0
"""The grace period of pods when their cluster stops."""
_ACTOR_TITLES = (b"ray::ActorShell", b"ray::SupervisorShell")


def end_pods(folder: str, nodes: Iterable[str]) -> None:
    """Kill the pods of local nodes and remove their resources from this host. Raises OSError."""
    _each(folder, nodes, reap.reap)


def halt_pods(folder: str, nodes: Iterable[str]) -> None:
    """Stop the pods as a host shutdown would, keeping their data. Raises OSError."""
    nodes = list(nodes)
    reap.terminate([os.path.join(folder, "nodes", node) for node in nodes], GRACE_S)
    _each(folder, nodes, lambda data_dir: reap.halt(data_dir, 0))


def _each(folder: str, nodes: Iterable[str], end: Callable[[str], Any]) -> None:
    for node in nodes:
        data_dir = os.path.join(folder, "nodes", node)
        try:
            if os.path.exists(data_dir):
                end(data_dir)
        except OSError as error:
            raise OSError(f"pods of {node} may still run: {error}") from error


def kill_actors(folder: str) -> None:
    """Kill the cluster's actors on this host directly, which works even if Ray's head is down.

    An actor is recognized as a Ray worker that has one of the cluster's log files open.
    """
    logs = os.path.realpath(os.path.join(folder, "logs"))
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if not (process / "cmdline").read_bytes().startswith(_ACTOR_TITLES):
                continue
            if any(os.path.dirname(_target(fd)) == logs for fd in (process / "fd").iterdir()):
                os.kill(int(process.name), signal.SIGKILL)


def _target(link: Path) -> str:
    try:
        return os.readlink(link)
    except FileNotFoundError:  # The process has closed the file.
        return ""


def remove_cluster(folder: str, nodes: Iterable[str] | None = None) -> None:
    """Remove a cluster's pods and files from a host other than the one where `raykube up` ran.

    If `nodes` is None, remove the leftovers of an older cluster with the same name, whose deletion
    this host may have missed.
    """
    if nodes is None:
        nodes = [path.name for path in Path(folder, "nodes").glob("*")]
    end_pods(folder, nodes)
    if not Path(folder, "cluster.json").exists():  # The hosts do not share home directories.
        shutil.rmtree(folder, ignore_errors=True)
        with contextlib.suppress(OSError):  # It contains other clusters or does not exist.
            os.rmdir(os.path.dirname(folder))
