"""Chooses the port of 127.0.0.1 at which a single-host cluster serves its API.

The kubeconfig names this address, because the usual NO_PROXY covers no other loopback address.
"""

from __future__ import annotations

import socket
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from actors import ports
from actors.placement import Machine
from cluster.compose import ClusterSpec
from cluster.compose.layout import LOCALHOST_API, is_single_host
from cluster.compose.node_options import LOCALHOST
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import host_ports, reexec
from cluster.lifecycle.progress import Progress
from cluster.rootless import namespaces
from cluster.rootless.uplink import Uplink

_BASES = range(26400, 30000, 200)
"""These lie between Ray's ports and the NodePorts. A cluster adds its network number, which is
unique on the host, so clusters that start concurrently never choose the same port.
"""


def assign(cluster: ClusterSpec, hosts: Sequence[Machine], progress: Progress) -> ClusterSpec:
    """Return the spec with its former port, or with another port if that one is in use."""
    if not is_single_host(cluster, hosts):
        return cluster
    reexec.disconnect_from_host(cluster)  # After a crash, our own uplink still has the port.
    former = cluster.ports.get(LOCALHOST_API)
    mappings = host_ports.with_registry(cluster.port_mappings, cluster.local_registry)
    published = {each.host_port for each in mappings}
    for port in (former, *(base + cluster.network for base in _BASES)):
        if port and port not in published and _is_free(cluster, port):
            if former and port != former:
                progress.warn(f"{LOCALHOST}:{former} is in use, so the kubeconfig has port {port}")
            return replace(cluster, ports=cluster.ports | {LOCALHOST_API: port})
    text = f"no port of {LOCALHOST} is free for the API server"
    raise LifecycleError(text, hint=f"stop the program on port {_BASES[0] + cluster.network}")


def _is_free(cluster: ClusterSpec, port: int) -> bool:
    own = namespaces.read(Path(cluster.folder)) if cluster.in_namespaces else None
    if own is None or not own.secret:
        return ports.is_free(LOCALHOST, port)
    with Uplink(own).new_socket(socket.AF_INET, socket.SOCK_STREAM, inside=False) as probe:
        return ports.try_bind(probe, LOCALHOST, port)
