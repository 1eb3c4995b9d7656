"""A network for each pod: one link, `eth0`, whose other end is a link of the node.

Every packet of a pod goes by way of the node, which has a route to each of its pods; there is no
bridge, and pods that share a node are as far apart as any others.
"""

from __future__ import annotations

import asyncio
import hashlib
import ipaddress
import os
from collections.abc import Mapping, Sequence
from functools import partial

from cluster.kubelet.network import namespaces
from cluster.kubelet.runtimes.helpers import linux, sysctl
from cluster.machinery import ip_families
from cluster.machinery.ip_families import IPV6
from cluster.netfilter.netlink import LOOPBACK, Netlink, Route

LINK = "eth0"
PREFIX = "rk"
"""Of the names of the other ends, and of whatever else a node adds to its machine's links."""
_FILE = "network"


class PodNetworks:
    """Of one node, which has the addresses `gateways`, one of each IP family that its pods have.
    `DATA/pods/UID/network` holds a pod's.

    `mtu`: how large packets may be, in bytes.
    """

    def __init__(self, data_dir: str, gateways: Sequence[str], mtu: int) -> None:
        self._folder = os.path.join(data_dir, "pods")
        self._gateways = gateways
        self._mtu = mtu

    def path(self, uid: str) -> str:
        """What its processes enter; "" if the pod has no network of its own."""
        return namespace_path(os.path.dirname(self._folder), uid)

    async def attach(self, uid: str, addresses: Sequence[str], sysctls: Mapping[str, str]) -> None:
        """Make the pod's network unless it is there. Raises OSError."""
        if not self.path(uid):
            await namespaces.apart(partial(self._make, uid, addresses, sysctls))

    def _make(self, uid: str, addresses: Sequence[str], sysctls: Mapping[str, str]) -> None:
        """Held last: whatever is not complete by then goes with this thread."""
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
    """Of a node that ends. Removing a file ends its mounts also where this process sees none."""
    pods = os.path.join(data_dir, "pods")
    for uid in os.listdir(pods) if os.path.isdir(pods) else ():
        namespaces.release(os.path.join(pods, uid, _FILE))


def gateways(pod_cidr: str) -> list[str]:
    """The node's own addresses among its pods, one in each range: their ways out."""
    return [str(ipaddress.ip_network(each)[1]) for each in ip_families.each(pod_cidr)]


def gateway(pod_cidr: str) -> str:
    """The first of them, which is that of a node without another."""
    return gateways(pod_cidr)[0]


def link_name(path: str) -> str:
    """Of the node's end: links have at most 15 letters, and clusters share a machine."""
    return PREFIX + hashlib.sha256(os.path.abspath(path).encode()).hexdigest()[:12]


def _wire_node(node: Netlink, name: str, ways: Sequence[tuple[str, str]]) -> None:
    """`ways`: the pod's addresses, each with the node's own of that family."""
    index = node.index(name)
    node.set_up(index)
    for address, gateway in ways:
        node.add_route(Route(ip_families.alone(address), index=index, source=gateway))


def _wire_pod(pod: Netlink, ways: Sequence[tuple[str, str]]) -> None:
    """The node answers for the gateway's address on every link, so all pods can have the same."""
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
    """With IPv6 a node answers only for the addresses of the link itself: so both ends know each
    other from the beginning."""
    outer, inner = node.hardware_address(name), pod.hardware_address(LINK)
    for address, gateway in ways:
        if ip_families.of(address) == IPV6:
            node.add_neighbour(address, inner, node.index(name))
            pod.add_neighbour(gateway, outer, pod.index(LINK))
