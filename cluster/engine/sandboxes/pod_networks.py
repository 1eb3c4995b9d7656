"""Creates each pod's network namespace, with a veth pair whose inner end is `eth0`.

There is no bridge. All pod traffic is routed through the node, including traffic between pods on
the same node.
"""

from __future__ import annotations

import asyncio
import hashlib
import ipaddress
import os
from collections.abc import Mapping, Sequence
from functools import partial

from cluster.engine.sandboxes import namespaces
from cluster.engine.system import linux, sysctl
from cluster.machinery import ip_families
from cluster.machinery.ip_families import IPV6
from cluster.netfilter.rtnetlink import LOOPBACK, Netlink, Route

LINK = "eth0"
PREFIX = "rk"
"""The name prefix of host-side veth interfaces and all other links that a node adds."""
_FILE = "network"


class PodNetworks:
    """Manages the network namespaces of one node's pods.

    Each namespace is mounted at `DATA/pods/UID/network`. `gateways` are the node's addresses, one
    per IP family.
    """

    def __init__(self, data_dir: str, gateways: Sequence[str], mtu: int) -> None:
        self._folder = os.path.join(data_dir, "pods")
        self._gateways = gateways
        self._mtu = mtu

    def path(self, uid: str) -> str:
        """Return the path of a pod's namespace, or "" if it has none."""
        return namespace_path(os.path.dirname(self._folder), uid)

    async def attach(
        self,
        uid: str,
        addresses: Sequence[str],
        sysctls: Mapping[str, str],
        *,
        is_offline: bool = False,
    ) -> None:
        """Create a pod's network unless it exists. Raises OSError."""
        if not self.path(uid):
            make = self._make_offline if is_offline else self._make
            await namespaces.apart(partial(make, uid, addresses, sysctls))

    def _make_offline(self, uid: str, addresses: Sequence[str], sysctls: Mapping[str, str]) -> None:
        """Create a namespace without a link to the node, which no packet can enter or leave."""
        path = os.path.join(self._folder, uid, _FILE)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        linux.unshare(linux.CLONE_NEWNET)
        with Netlink() as inside:
            inside.set_up(LOOPBACK)
            for address in addresses:  # Programs bind to the address of their host name.
                inside.add_address(address, LOOPBACK)
        sysctl.write(sysctl.having(sysctl.NETWORK, sysctls))
        namespaces.hold(path)

    def _make(self, uid: str, addresses: Sequence[str], sysctls: Mapping[str, str]) -> None:
        """Create and configure a pod's network namespace.

        It is bind-mounted only in the last step, so an incomplete namespace is destroyed when the
        thread exits.
        """
        path = os.path.join(self._folder, uid, _FILE)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        name = link_name(path)
        node = os.open(namespaces.OWN, os.O_RDONLY | os.O_CLOEXEC)
        try:
            with Netlink() as outside:
                linux.unshare(linux.CLONE_NEWNET)
                with Netlink() as inside:
                    inside.add_pair(LINK, name, node, self._mtu)
                    ways = list(zip(addresses, self._gateways, strict=False))
                    _wire_node(outside, name, ways)
                    _wire_pod(inside, ways)
                    if any(ip_families.of(address) == IPV6 for address in addresses):
                        _introduce(outside, name, inside, ways)
        finally:
            os.close(node)
        sysctl.write(sysctl.having(sysctl.NETWORK, sysctls))
        namespaces.hold(path)

    async def detach(self, uid: str) -> None:
        path = os.path.join(self._folder, uid, _FILE)
        if os.path.exists(path):
            await asyncio.to_thread(namespaces.release, path)


def namespace_path(data_dir: str, uid: str) -> str:
    """Return the path of a pod's network namespace, or "" if the pod has none."""
    path = os.path.join(data_dir, "pods", uid, _FILE)
    return path if namespaces.is_held(path) else ""


def release_all(data_dir: str) -> None:
    """Release all pod network namespaces of a node that is stopping.

    Deleting a namespace's file also removes its bind mounts in other mount namespaces.
    """
    pods = os.path.join(data_dir, "pods")
    for uid in os.listdir(pods) if os.path.isdir(pods) else ():
        namespaces.release(os.path.join(pods, uid, _FILE))


def gateways(pod_cidr: str) -> list[str]:
    """Return the node's gateway address in each of its pod CIDRs."""
    return [str(ipaddress.ip_network(each)[1]) for each in ip_families.each(pod_cidr)]


def gateway(pod_cidr: str) -> str:
    """Return the first gateway address. A node that has no other address uses it as its own."""
    return gateways(pod_cidr)[0]


def link_name(path: str) -> str:
    """Return a unique name for a pod's host-side veth interface, within 15 characters."""
    return PREFIX + hashlib.sha256(os.path.abspath(path).encode()).hexdigest()[:12]


def _wire_node(node: Netlink, name: str, ways: Sequence[tuple[str, str]]) -> None:
    """Add the node's routes. `ways` pairs each pod address with its gateway."""
    index = node.index(name)
    node.set_up(index)
    for address, gateway in ways:
        node.add_route(Route(ip_families.alone(address), index=index, source=gateway))


def _wire_pod(pod: Netlink, ways: Sequence[tuple[str, str]]) -> None:
    """Configure the addresses and routes inside a pod's namespace.

    All pods can use the same gateway address, because the host responds to ARP for it on every
    interface.
    """
    index = pod.index(LINK)
    pod.set_up(LOOPBACK)
    for address, _ in ways:
        pod.add_address(address, index)
    pod.set_up(index)
    for address, gateway in ways:
        everywhere = "::/0" if ip_families.of(address) == IPV6 else "0.0.0.0/0"
        pod.add_route(Route(ip_families.alone(gateway), index=index))
        pod.add_route(Route(everywhere, gateway=gateway, source=address))


def _introduce(node: Netlink, name: str, pod: Netlink, ways: Sequence[tuple[str, str]]) -> None:
    """Add static IPv6 neighbour entries, because NDP only resolves a link's own addresses."""
    outer, inner = node.hardware_address(name), pod.hardware_address(LINK)
    for address, gateway in ways:
        if ip_families.of(address) == IPV6:
            node.add_neighbour(address, inner, node.index(name))
            pod.add_neighbour(gateway, outer, pod.index(LINK))
