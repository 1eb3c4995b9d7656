"""Lists the IP addresses of the host."""

from __future__ import annotations

from cluster.machinery.ip_families import IPV4
from cluster.netfilter import interfaces
from cluster.netfilter.held_addresses import is_holder

LOCALHOST = ("127.0.0.1", "::1")


def table(family: str = IPV4) -> list[str]:
    """Return the host's external addresses and localhost.

    Other loopback addresses belong to individual nodes and are omitted.
    """
    return [address for name, address in _own(family) if name != "lo" or address in LOCALHOST]


def every(family: str = IPV4) -> list[str]:
    """Return the host's addresses, including those of nodes."""
    return [address for _, address in _own(family)]


def _own(family: str) -> list[tuple[str, str]]:
    """Return the host's (interface, address) pairs, excluding addresses added for Services."""
    found = interfaces.addresses() if family == IPV4 else interfaces.addresses_ipv6()
    return [each for each in found if not is_holder(each[0])]
