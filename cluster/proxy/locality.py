"""Chooses backends for clients on other nodes when a Service keeps traffic node-local.

All nodes of a host serve a Service's address, so a client may reach the proxy of another node. The
client's own node is identified by the pod CIDR that contains its address. This module performs no
I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from cluster.machinery.endpoints import Backend

Network = IPv4Network | IPv6Network


@dataclass(frozen=True)
class Ranges:
    """The pod CIDRs of this node and of the cluster, for one IP family."""

    own: Network
    all: Network

    def of(self, address: str) -> Network:
        """Return the node pod CIDR that contains an address. All nodes' CIDRs are the same size."""
        return ip_network((address, self.own.prefixlen), strict=False)

    def is_elsewhere(self, address: str) -> bool:
        """Whether the address belongs to a pod of another node. Host processes count as local."""
        found = ip_address(address)
        return found in self.all and found not in self.own


@dataclass(frozen=True)
class InClusterBackends:
    """The backends for in-cluster clients of an external address with a Local traffic policy.

    These clients are treated as if they had gone through an external load balancer. `machine` holds
    the host's addresses. `pods` is the CIDR of the pods that count as in-cluster, or "" if pods
    have no CIDRs.
    """

    machine: tuple[str, ...]
    backends: tuple[Backend, ...]
    pods: str = ""

    def has(self, client: str) -> bool:
        address = ip_address(client)
        is_pod = bool(self.pods) and address in ip_network(self.pods)
        return is_pod or address.is_loopback or client in self.machine


@dataclass(frozen=True)
class Locality:
    """The backends for clients on other nodes.

    `others` maps a node's pod CIDR to its backends, and `rest` applies to nodes that are not
    listed.
    """

    ranges: Ranges
    others: Mapping[Network, tuple[Backend, ...]] = field(default_factory=dict)
    rest: tuple[Backend, ...] = ()

    def backends(self, client: str, own: tuple[Backend, ...]) -> tuple[Backend, ...]:
        if not self.ranges.is_elsewhere(client):
            return own
        return self.others.get(self.ranges.of(client), self.rest)
