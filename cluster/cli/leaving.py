"""Ends a cluster's pods on a machine, and removes its folder from other machines."""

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
    """Of nodes that are on this machine, with all that is on it of them. Raises OSError."""
    _each(folder, nodes, reap.reap)


def halt_pods(folder: str, nodes: Iterable[str]) -> None:
    """As when a machine shuts down: what they have stored stays. Raises OSError."""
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
    """Kill the cluster's actors on this host, which Ray cannot do without its head.

    An actor is a Ray worker that has one of the cluster's log files open.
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


def elsewhere(folder: str, nodes: Iterable[str] | None = None) -> None:
    """On a machine that `raykube up` was not called on: nothing of the cluster stays.

    Without `nodes` those of an older cluster of that name, whose end it may not have heard of.
    """
    if nodes is None:
        nodes = [path.name for path in Path(folder, "nodes").glob("*")]
    end_pods(folder, nodes)
    if not Path(folder, "cluster.json").exists():  # the machines do not share their home folders
        shutil.rmtree(folder, ignore_errors=True)
        with contextlib.suppress(OSError):  # other clusters are in it, or there is none
            os.rmdir(os.path.dirname(folder))
