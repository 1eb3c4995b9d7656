"""Deletes connection tracking entries (linux/netfilter/nfnetlink_conntrack.h).

A UDP entry lasts as long as packets flow between the same addresses and ports. Unless it is
deleted, a client's packets keep going to a pod that no longer exists.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from ipaddress import ip_address

from cluster.netfilter import nfnetlink
from cluster.netfilter.nfnetlink import attributes

_GET, _DELETE = 0x101, 0x102
_ORIGINAL, _REPLY = 1, 2
_ADDRESSES, _PORTS = 1, 2
_FROM = {socket.AF_INET: 1, socket.AF_INET6: 3}
_TO = {socket.AF_INET: 2, socket.AF_INET6: 4}
_PROTOCOL, _TO_PORT = 1, 3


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
    with nfnetlink.Socket() as kernel:
        stale = [flow for flow in _flows(kernel) if is_stale(flow)]
        for flow in stale:
            _delete(kernel, flow)
    return len(stale)


def _flows(kernel: nfnetlink.Socket) -> Iterator[Flow]:
    kernel.ask(_GET, nfnetlink.DUMP, b"")
    while True:
        for kind, body in kernel.messages():
            if kind == nfnetlink.DONE:
                return
            if kind == nfnetlink.ERROR:
                nfnetlink.check(body, errno.ENOENT)
            elif (flow := _flow(nfnetlink.content(body))) is not None:
                yield flow


def _delete(kernel: nfnetlink.Socket, flow: Flow) -> None:
    """Delete an entry, unless it has already expired."""
    kernel.ask(_DELETE, nfnetlink.ACK, flow.original, family=flow.family)
    for _, body in kernel.messages():
        nfnetlink.check(body, errno.ENOENT)


def _flow(parts: dict[int, bytes]) -> Flow | None:
    """Parse an entry, or return None if it is not UDP."""
    original, reply = attributes(parts[_ORIGINAL]), attributes(parts[_REPLY])
    ports = attributes(original[_PORTS])
    if ports[_PROTOCOL][0] != socket.IPPROTO_UDP:
        return None
    asked, answering = attributes(original[_ADDRESSES]), attributes(reply[_ADDRESSES])
    family = socket.AF_INET if _TO[socket.AF_INET] in asked else socket.AF_INET6
    address = str(ip_address(asked[_TO[family]]))
    whole = struct.pack("=HH", 4 + len(parts[_ORIGINAL]), 0x8000 | _ORIGINAL) + parts[_ORIGINAL]
    from_ports = attributes(reply[_PORTS])
    at = str(ip_address(answering[_FROM[family]])), _port(from_ports[_TO_PORT - 1])
    return Flow((address, _port(ports[_TO_PORT])), at, family, whole)


def _port(data: bytes) -> int:
    return int.from_bytes(data, "big")
