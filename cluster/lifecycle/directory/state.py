"""Determines whether a cluster is running by probing its sockets and locks."""

from __future__ import annotations

import socket
from enum import StrEnum
from pathlib import Path

from actors import control, files, ports, replica
from actors.hosts import ray_head
from cluster.compose import ClusterSpec
from cluster.lifecycle.directory import clusters


class State(StrEnum):
    RUNNING = "running"
    STARTING = "starting"
    """Ray is running, but the supervisor has not started yet or is restarting."""
    STOPPED = "stopped"


def of(cluster: ClusterSpec) -> State:
    if control.is_served(cluster.folder) or runs_elsewhere(cluster.folder):
        return State.RUNNING
    has_head = ray_head.load(cluster.folder) is not None
    return State.STARTING if has_head and accepts(cluster.ray_address) else State.STOPPED


def runs_elsewhere(folder: str) -> bool:
    """Return whether a supervisor on another host uses this directory, through a shared home."""
    host = replica.read_term(folder)[0].host
    return not ports.is_this_host(host) and files.is_locked(Path(folder, control.LOCK))


def exists_stopped(name: str) -> bool:
    """Return whether the cluster exists and is stopped."""
    return name in clusters.names() and of(clusters.load(name)) is State.STOPPED


def accepts(address: str) -> bool:
    """Return whether a local address accepts connections."""
    host, _, port = address.rpartition(":")
    try:
        with socket.create_connection((host, int(port)), timeout=5.0):
            return True
    except OSError:
        return False
