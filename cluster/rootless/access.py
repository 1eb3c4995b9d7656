"""Access to pods and Services for processes on the host. `folder` is the cluster's directory.

All functions block.
"""

from __future__ import annotations

import contextlib
import socket
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import chain
from pathlib import Path
from typing import Any

from cluster.compose import translation
from cluster.rootless import namespaces
from cluster.rootless.uplink import Uplink, UplinkDown

_last_used: dict[str, Uplink] = {}


def contains(ranges: str, address: str) -> bool:
    """Return whether an address is in one of the comma-separated CIDRs."""
    return any(ip_address(address) in network for network in _parse(ranges))


@lru_cache(16)
def _parse(ranges: str) -> list[IPv4Network | IPv6Network]:
    return [ip_network(each) for each in ranges.split(",")]


def _request(folder: str, verb: str, **arguments: Any) -> Any:
    """Send a request to any uplink of the cluster on this host. Raises OSError."""
    with contextlib.suppress(KeyError, UplinkDown):
        return _last_used[folder].request(verb, **arguments)
    for directory in chain([Path(folder)], sorted(Path(folder).glob("nodes/*"))):
        with contextlib.suppress(UplinkDown, PermissionError):
            if (own := namespaces.recorded(directory)) is not None:
                _last_used[folder] = Uplink(own)
                return Uplink(own).request(verb, **arguments)
    raise UplinkDown("no node of the cluster is running on this host, so pods are unreachable")


def inside_socket(folder: str, family: int, kind: int) -> socket.socket:
    """Return a new socket in the cluster's network. Raises OSError."""
    created: socket.socket = _request(folder, "socket", family=family, kind=kind, inside=True)
    return created


def forward(folder: str, host: str, port: int, protocol: str) -> tuple[str, int] | None:
    """Return a loopback address that leads to an address in the cluster's namespaces.

    Returns None if the cluster has no namespaces on this host. Raises OSError.
    """
    try:
        local_host, local_port = _request(
            folder, "forward", host=host, port=port, protocol=protocol
        )
    except (UplinkDown, PermissionError):
        return None
    return local_host, local_port


def connect(folder: str, address: tuple[str, int], timeout_s: float) -> socket.socket:
    """Open a TCP connection, in the cluster's namespaces if the address belongs there.

    Raises OSError.
    """
    connection: socket.socket | None = None
    with contextlib.suppress(UplinkDown):
        connection = _request(folder, "socket_for", host=address[0]) if folder else None
    if connection is None:
        real = translation.real_address(folder, address) if folder else address
        return socket.create_connection(real, timeout_s)
    try:
        connection.settimeout(timeout_s)
        connection.connect(address)
    except OSError:
        connection.close()
        raise
    return connection
