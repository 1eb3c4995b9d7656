"""Rejects connections from pods to Ray's ports, because Ray runs any code that it is sent."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence

from actors.errors import HostUnavailable
from actors.hosts.child import in_actor
from actors.seams.network import is_address
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.machinery import ip_families
from cluster.netfilter import command, families
from cluster.netfilter.families import Family

log = logging.getLogger(__name__)

RELAY_PORT = 4790
"""The port to which a node in namespaces redirects traffic that a process relays to the host."""
Ports = Sequence[tuple[int, int]]


class RayFirewall:
    """Keeps a node's rules in step with the hosts and ports of the Ray cluster.

    With `shares_host`, the node's own addresses also lead to Ray.
    """

    def __init__(self, node: NodeNetwork, *, shares_host: bool) -> None:
        self._node, self._shares_host = node, shares_host
        self._ray = in_actor("actors.hosts.ray_ports:RayPorts")
        self._known: tuple[Sequence[str], Ports] | None = None

    async def update(self) -> None:
        """Install the current rules. Only the first call raises HostUnavailable."""
        previous = self._known
        try:
            self._known = await self._ray.current()
        except HostUnavailable:
            if previous is None:
                raise
        assert self._known is not None
        try:
            await asyncio.to_thread(
                install, self._node, *self._known, self._shares_host, self._known != previous
            )
        except OSError as error:
            if self._known != previous:
                log.warning("failed to close Ray's ports to pods; install nftables: %s", error)


def install(
    node: NodeNetwork, hosts: Sequence[str], ports: Ports, shares_host: bool, has_changed: bool
) -> None:
    """Write the node's tables if they are missing or outdated. Raises OSError."""
    for family in families.each(node.pod_cidr):
        if has_changed or not command.has_table(node.ray_table, family):
            content = _table(node, hosts, ports, shares_host, family)
            command.replace_table(node.ray_table, content, family)


def _table(
    node: NodeNetwork, hosts: Sequence[str], ports: Ports, shares_host: bool, family: Family
) -> str:
    ip, inside = family.ip, ", ".join(ip_families.among(node.cluster_cidr, family.name))
    served = [inside, *ip_families.among(node.load_balancers, family.name)]
    addresses = ", ".join(ip_families.among([*filter(is_address, hosts)], family.name))
    ranges = ", ".join(f"{first}-{last}" if first < last else str(first) for first, last in ports)
    refuse = "meta l4proto tcp ct original proto-dst @ports reject with tcp reset"
    rules = [
        "iif lo accept",
        f"{ip} saddr != {{ {inside} }} accept",
        "ct state established,related accept",
        # Services and host ports may have the same port numbers as Ray.
        f"ct status dnat tcp dport != {RELAY_PORT} accept",
    ]
    if shares_host:
        rules += [f"{ip} daddr {{ {to} }} socket wildcard 0 accept" for to in served]
        rules.append(f"fib daddr type local {refuse}")
    if addresses:
        rules.append(f"ct original {ip} daddr {{ {addresses} }} {refuse}")
    return (
        "set ports { type inet_service; flags interval; auto-merge; "
        f"elements = {{ {ranges} }}; }}\n"
        f"chain pods {{ type filter hook prerouting priority filter; {'; '.join(rules)}; }}"
    )
