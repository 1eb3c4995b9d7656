"""The names that nftables and iptables use for the two IP families."""

from __future__ import annotations

from dataclasses import dataclass

from cluster.machinery import ip_families


@dataclass(frozen=True)
class Family:
    """The keywords of one IP family.

    `ip` names nftables tables and packet fields, and `address` is the nftables address type.
    `refuse` is the statement that rejects with "No route to host". `iptables` is the command name
    and the prefix of related commands.
    """

    name: str
    ip: str
    address: str
    refuse: str
    iptables: str


V4 = Family("IPv4", "ip", "ipv4_addr", "reject with icmp type admin-prohibited", "iptables")
V6 = Family("IPv6", "ip6", "ipv6_addr", "reject with icmpv6 type addr-unreachable", "ip6tables")
ALL = (V4, V6)


def of(text: str) -> Family:
    """Return the family of an address or CIDR."""
    return V6 if ip_families.of(text) == ip_families.IPV6 else V4


def each(ranges: str) -> list[Family]:
    """Return the families of a list of CIDRs."""
    return [of(text) for text in ip_families.each(ranges)]
