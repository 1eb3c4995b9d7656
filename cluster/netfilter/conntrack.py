"""Deletes connection tracking entries (linux/netfilter/nfnetlink_conntrack.h).

A UDP entry lasts as long as packets flow between the same addresses and ports. Unless it is
deleted, a client's packets keep going to a pod that no longer exists.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from ipaddress import ip_address

from cluster.netfilter import netlink
from cluster.netfilter.netlink import attributes

_GET, _DELETE = 0x101, 0x102
_ORIGINAL, _REPLY = 1, 2
_ADDRESSES, _PORTS = 1, 2
_FROM = {socket.AF_INET: 1, socket.AF_INET6: 3}
_TO = {socket.AF_INET: 2, socket.AF_INET6: 4}
_PROTOCOL, _TO_PORT = 1, 3
_GONE = (errno.ENOENT,)


@dataclass(frozen=True)
class Flow:
    """A UDP flow. `to` is the original destination, and `at` is the destination after DNAT."""

    to: tuple[str, int]
    at: tuple[str, int]
    family: int
    original: bytes
    """The encoded tuple that identifies the entry to the kernel."""


def forget(is_stale: Callable[[Flow], bool]) -> int:
    """Delete stale flows in this thread's namespace and return their count. Raises OSError."""
    with netlink.Socket(netlink.NETFILTER) as kernel:
        entries = kernel.dump(_GET, netlink.netfilter_header(), _GONE)
        flows = (_flow(netlink.netfilter_attributes(entry)) for entry in entries)
        stale = [flow for flow in flows if flow is not None and is_stale(flow)]
        for flow in stale:
            body = netlink.netfilter_header(family=flow.family) + flow.original
            kernel.change(_DELETE, body, ignore=_GONE)
    return len(stale)


def forget_addresses(addresses: Iterable[str]) -> None:
    """Delete the flows of all protocols from or to these addresses. Raises OSError."""
    packed = {ip_address(address).packed for address in addresses}
    with netlink.Socket(netlink.NETFILTER) as kernel:
        entries = kernel.dump(_GET, netlink.netfilter_header(), _GONE)
        # A busy host has many flows, and searching an entry is much cheaper than parsing it.
        candidates = [entry for entry in entries if any(each in entry for each in packed)]
        for entry in candidates:
            parts = netlink.netfilter_attributes(entry)
            if packed.isdisjoint(_addresses(parts[_ORIGINAL]) + _addresses(parts[_REPLY])):
                continue
            original = netlink.attribute(netlink.NESTED | _ORIGINAL, parts[_ORIGINAL])
            header = netlink.netfilter_header(family=entry[0])
            kernel.change(_DELETE, header + original, ignore=_GONE)


def _addresses(direction: bytes) -> list[bytes]:
    """Return the packed source and destination address of one direction of a flow."""
    return list(attributes(attributes(direction)[_ADDRESSES]).values())


def _flow(parts: dict[int, bytes]) -> Flow | None:
    """Parse an entry, or return None if it is not UDP."""
    original, reply = attributes(parts[_ORIGINAL]), attributes(parts[_REPLY])
    ports = attributes(original[_PORTS])
    if ports[_PROTOCOL][0] != socket.IPPROTO_UDP:
        return None
    asked, answering = attributes(original[_ADDRESSES]), attributes(reply[_ADDRESSES])
    family = socket.AF_INET if _TO[socket.AF_INET] in asked else socket.AF_INET6
    address = str(ip_address(asked[_TO[family]]))
    whole = netlink.attribute(netlink.NESTED | _ORIGINAL, parts[_ORIGINAL])
    from_ports = attributes(reply[_PORTS])
    at = str(ip_address(answering[_FROM[family]])), _port(from_ports[_TO_PORT - 1])
    return Flow((address, _port(ports[_TO_PORT])), at, family, whole)


def _port(data: bytes) -> int:
    return int.from_bytes(data, "big")
