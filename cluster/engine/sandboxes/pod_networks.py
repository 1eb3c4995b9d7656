"""Creates each pod's network namespace, with a veth pair whose inner end is `eth0`.

There is no bridge. All pod traffic is routed through the node, including traffic between pods on
the same node.
"""

from __future__ import annotations

import asyncio
import errno
import hashlib
import ipaddress
import os
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from cluster.engine.sandboxes import namespaces
from cluster.engine.system import linux, sysctl
from cluster.machinery import ip_families
from cluster.machinery.ip_families import IPV6
from cluster.netfilter.rtnetlink import LOOPBACK, Netlink, Route

LINK = "eth0"
PREFIX = "rk"
"""The name prefix of host-side veth interfaces and all other links that a node adds."""
_FILE = "network"
_LINKED = "network-linked"
"""Marks a pod that was given a link, since a repair must never connect an offline pod."""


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

    def link(self, uid: str) -> str:
        """Return the name of the host's end of a pod's link."""
        return link_name(os.path.join(self._folder, uid, _FILE))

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
        Path(self._folder, uid, _LINKED).unlink(missing_ok=True)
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
        self._connect(uid, addresses, partial(linux.unshare, linux.CLONE_NEWNET), is_new=True)
        sysctl.write(sysctl.having(sysctl.NETWORK, sysctls))
        Path(self._folder, uid, _LINKED).touch()
        namespaces.hold(path)

    def should_have_link(self, uid: str) -> bool:
        """Whether a pod is neither stopped nor offline. Pods of raykube 0.4 lack the marker."""
        if not self.path(uid):
            return False
        return Path(self._folder, uid, _LINKED).exists() or _has_link(self.link(uid))

    async def reconnect(self, uid: str, addresses: Sequence[str]) -> None:
        """Restore the link and routes of a pod that should have them. Raises OSError.

        If the pod stops meanwhile, they disappear with its namespace. The pod's end of an existing
        link is never brought up, because a power fault sets it down.
        """
        is_deleted = not _has_link(self.link(uid))
        enter = partial(linux.setns, self.path(uid))
        await namespaces.apart(partial(self._connect, uid, addresses, enter, is_new=is_deleted))

    def _connect(
        self, uid: str, addresses: Sequence[str], enter: Callable[[], None], *, is_new: bool
    ) -> None:
        """Configure a new or existing link. `enter` moves this thread to the pod's namespace."""
        name = self.link(uid)
        ways = list(zip(addresses, self._gateways, strict=False))
        node = os.open(namespaces.OWN, os.O_RDONLY | os.O_CLOEXEC)
        try:
            with Netlink() as outside:
                enter()
                with Netlink() as inside:
                    if is_new:
                        inside.add_pair(LINK, name, node, self._mtu)
                        outside.set_up(outside.index(name))
                        _wire_pod(inside, ways)
                    _wire_node(outside, name, ways)
                    if any(ip_families.of(address) == IPV6 for address in addresses):
                        _introduce(outside, name, inside, ways)
        finally:
            os.close(node)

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


def _has_link(name: str) -> bool:
    try:
        with Netlink() as node:
            node.index(name)
    except OSError as error:
        if error.errno != errno.ENODEV:
            raise
        return False
    return True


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
