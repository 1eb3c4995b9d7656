"""Reads the host's routing tables."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network
from typing import Generic, TypeVar

REJECTED = "*"
"""The link name of a route that rejects packets."""
_ADVERTISED, _LOCAL, _GATEWAY = 0x40000, 0x80000000, 0x2
"""Route flags: learned from a router advertisement, local, and via a gateway (linux/ipv6_route.h,
linux/route.h).
"""
Network = TypeVar("Network", IPv4Network, IPv6Network)


@dataclass(frozen=True)
class HostRoute(Generic[Network]):
    link: str
    to: Network
    is_advertised: bool = False
    """Whether the route comes from a router advertisement. IPv6 only."""
    is_on_link: bool = False
    """Whether the destination is directly reachable on the link. IPv6 only."""


def table() -> list[HostRoute[IPv4Network]]:
    """Return the main IPv4 table. The default route has the destination 0.0.0.0/0."""
    with open("/proc/thread-self/net/route", encoding="utf-8") as file:
        return [_parse(line.split()) for line in list(file)[1:]]


def table_ipv6() -> list[HostRoute[IPv6Network]]:
    """Return the routes of all IPv6 tables, or none if the kernel has no IPv6."""
    try:
        with open("/proc/thread-self/net/ipv6_route", encoding="utf-8") as file:
            return [_parse_ipv6(line.split()) for line in file]
    except FileNotFoundError:
        return []


def _parse_ipv6(columns: list[str]) -> HostRoute[IPv6Network]:
    """Parse a line of /proc/net/ipv6_route: destination, prefix length, flags and interface."""
    to = IPv6Network((bytes.fromhex(columns[0]), int(columns[1], 16)))
    flags = int(columns[-2], 16)
    return HostRoute(columns[-1], to, bool(flags & _ADVERTISED), not flags & (_LOCAL | _GATEWAY))


def _parse(columns: list[str]) -> HostRoute[IPv4Network]:
    """Parse a line of /proc/net/route, whose addresses are in host byte order."""
    address, mask = (int(columns[place], 16) for place in (1, 7))
    return HostRoute(columns[0], IPv4Network((address.to_bytes(4, "little"), mask.bit_count())))
