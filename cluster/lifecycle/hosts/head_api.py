"""Waits for an API server on Ray's head, where users port-forward to if Ray runs in pods.

After the head pod is replaced, the cluster resumes with its API server on a worker. The supervisor
moves the server back once the new head has a node, so this wait must not hold the plan's lock.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from actors.placement import pinned_host
from actors.seams.network import is_address
from cluster.compose import ClusterSpec
from cluster.compose.control_plane_hosts import SERVER
from cluster.compose.servers import hosts_are_pods
from cluster.lifecycle import startup
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import state
from cluster.lifecycle.progress import Progress

MOVE_S = 300.0
"""The longest wait. The supervisor postpones the move while any other replica is down."""
_POLL_S = 0.5


def wait(cluster: ClusterSpec, deadline: Deadline, progress: Progress) -> None:
    """Wait until a port-forward to Ray's head reaches the API, or warn that it does not."""
    head = state.head_address(cluster).rpartition(":")[0]
    # A worker may know the head only by a Service's name, which says nothing about its host.
    if not is_address(head) or not hosts_are_pods() or not deadline.wait_s:
        return
    hosts = _server_hosts(startup.components(cluster.folder))
    if head in hosts:
        return
    # Otherwise the head may get no node, or the user has chosen other hosts.
    if cluster.each_machine and not cluster.control_plane_selector:
        move = Deadline(MOVE_S)
        with progress.step("Waiting for an API server on Ray's head"):
            while head not in hosts and deadline.left_s() and move.left_s():
                time.sleep(_POLL_S)
                hosts = _server_hosts(startup.components(cluster.folder))
    if head not in hosts:
        remedy = "see `raykube status`"
        if hosts:
            remedy = f"forward to the pod with the address {hosts[0]}"
        progress.warn(
            f"Ray's head has no ready API server, so a port-forward to it fails\n  remedy: {remedy}"
        )


def _server_hosts(states: Mapping[str, Any]) -> list[str]:
    """Return the addresses of the hosts that have a ready API server."""
    servers = [entry for entry in states.values() if entry["kind"] == SERVER and entry["ready"]]
    return sorted(pinned_host(entry["host"]) for entry in servers)
