"""Compares the code that a cluster runs with the code that is installed."""

from __future__ import annotations

import importlib.util
import os
from pathlib import Path

from actors import state_files
from actors.hosts import package, ray_head
from cluster.compose import ClusterSpec, copies
from cluster.lifecycle.errors import LifecycleError


def record(cluster: ClusterSpec) -> None:
    """Record that all of the cluster's processes run the installed code."""
    state_files.write_durable(Path(cluster.path(copies.CODE)), package.code_digest().encode())


def needs_upgrade(cluster: ClusterSpec) -> bool:
    recorded = state_files.read_disposable(cluster.path(copies.CODE), bytes.decode)
    return recorded != package.code_digest()


def check_same_environment(cluster: ClusterSpec) -> None:
    """Raise LifecycleError if the cluster runs from a different installation than this command."""
    head, spec = ray_head.load(cluster.folder), importlib.util.find_spec("ray")
    there = ray_head.installation(head) if head is not None else ""
    here = os.path.dirname(spec.origin) if spec is not None and spec.origin else ""
    if there and there != here:
        raise LifecycleError(
            f"cluster {cluster.name} runs what is installed in {os.path.dirname(there)}, "
            f"but this command is installed in {os.path.dirname(here)}",
            hint="install the new version there, or: `raykube stop`, then `raykube start`",
        )
