"""Checks the ports that a cluster opens on its host, before anything is started."""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Sequence
from itertools import combinations

from cluster.compose.node_options import ALL_ADDRESSES, LOCALHOST, PortMapping
from cluster.lifecycle.errors import InvalidRequest, LifecycleError

_HINTS = {
    errno.EACCES: "use a port from 1024, or: sysctl net.ipv4.ip_unprivileged_port_start=80",
    errno.EADDRINUSE: "choose another port, or stop the program that `ss -lpn` shows there",
    errno.EADDRNOTAVAIL: "use an address of this host",
}


def with_registry(mappings: Iterable[PortMapping], registry_port: int) -> list[PortMapping]:
    registry = [PortMapping(LOCALHOST, registry_port, registry_port)] if registry_port else []
    return [*mappings, *registry]


def check(mappings: Sequence[PortMapping]) -> None:
    """Raise LifecycleError if two mappings conflict, or if this user cannot listen on a port."""
    for one, other in combinations(mappings, 2):
        if one.conflicts_with(other):
            text = f"port {one.host_port}/{one.protocol} of the host is published twice"
            raise InvalidRequest(text, hint="give each mapping its own port")
    for mapping in mappings:
        kind = socket.SOCK_DGRAM if mapping.protocol == "UDP" else socket.SOCK_STREAM
        address = LOCALHOST if mapping.address == ALL_ADDRESSES else mapping.address
        with socket.socket(type=kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, mapping.protocol == "TCP")
            try:
                probe.bind((address, mapping.host_port))
            except OSError as error:
                place = f"{mapping.address}:{mapping.host_port}/{mapping.protocol}"
                text = f"failed to listen on {place}: {error.strerror}"
                raise LifecycleError(text, hint=_HINTS.get(error.errno or 0, "")) from None
