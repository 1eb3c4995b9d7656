"""Determines whether a cluster is running by probing its sockets and locks."""

from __future__ import annotations

import socket
from enum import StrEnum
from pathlib import Path

from actors import control, files, ports, replica, state_files
from actors.hosts import ray_head
from actors.state_files import DamagedFile
from cluster.compose import ClusterSpec
from cluster.lifecycle import intents
from cluster.lifecycle.errors import ClusterStopped
from cluster.lifecycle.intents import Operation

_HEAD_FILE = "ray-head"


class State(StrEnum):
    RUNNING = "running"
    STARTING = "starting"
    """Ray is running, but the supervisor has not started yet or is restarting."""
    STOPPED = "stopped"


def of(cluster: ClusterSpec) -> State:
    if control.is_served(cluster.folder) or runs_elsewhere(cluster.folder):
        return State.RUNNING
    if ray_head.lost_daemon(cluster.folder):  # Ray cannot start a supervisor any more.
        return State.STOPPED
    if lost_its_supervisor(cluster):
        return State.STARTING
    has_head = ray_head.load(cluster.folder) is not None
    return State.STARTING if has_head and accepts(cluster.ray_address) else State.STOPPED


def runs_elsewhere(folder: str) -> bool:
    """Return whether a supervisor on another host uses this directory, through a shared home."""
    if not files.is_locked(Path(folder, control.LOCK)):
        return False
    try:
        return not ports.is_this_host(replica.read_term(folder)[0].host)
    except DamagedFile:
        return not control.is_served(folder)


def lost_its_supervisor(cluster: ClusterSpec) -> bool:
    """Return whether Ray is running, and a replacement of the supervisor has not finished."""
    if not intents.find(cluster.folder, Operation.REPLACE_SUPERVISOR):
        return False
    return accepts(head_address(cluster) or cluster.ray_address)


def require_running(cluster: ClusterSpec, hint: str) -> None:
    """Raise ClusterStopped unless the components run, with or without their supervisor."""
    if of(cluster) is not State.RUNNING and not lost_its_supervisor(cluster):
        raise ClusterStopped(f"cluster {cluster.name} is not running", hint=hint)


def record_head(cluster: ClusterSpec, address: str) -> None:
    state_files.write_durable(Path(cluster.path(_HEAD_FILE)), address.encode())


def head_address(cluster: ClusterSpec) -> str:
    """Return the address of an external Ray cluster's head, or "" for a private head."""
    return recorded_head(cluster.folder)


def recorded_head(directory: str) -> str:
    return state_files.read_disposable(Path(directory, _HEAD_FILE), bytes.decode) or ""


def record_ray_address(folder: str, address: str) -> None:
    state_files.write_durable(Path(folder, "ray-address"), address.encode())


def recorded_ray_address(folder: str) -> str:
    """Return the Ray address of the cluster's last start, or "" if that is unknown."""
    return state_files.read_disposable(Path(folder, "ray-address"), bytes.decode) or ""


def accepts(address: str) -> bool:
    """Return whether a local address accepts connections."""
    host, _, port = address.rpartition(":")
    try:
        with socket.create_connection((host, int(port)), timeout=5.0):
            return True
    except OSError:
        return False
