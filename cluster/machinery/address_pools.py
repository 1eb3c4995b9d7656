"""IPv4 and IPv6 address pools for load balancers."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_network,
    summarize_address_range,
)

from cluster.machinery import ip_families

Network = IPv4Network | IPv6Network


def networks(text: str) -> list[Network]:
    """Parse a comma-separated list of `10.0.0.0/24`, `10.0.0.7` or `10.0.0.7-10.0.0.20`.

    Raises ValueError for anything else.
    """
    return [network for part in text.split(",") for network in _parse(part.strip())]


def _parse(text: str) -> Iterator[Network]:
    first, dash, last = text.partition("-")
    if not dash:
        return iter([ip_network(first)])
    ends = ip_address(first.strip()), ip_address(last.strip())
    match ends:
        case (IPv4Address(), IPv4Address()) | (IPv6Address(), IPv6Address()):
            return summarize_address_range(*ends)
    raise ValueError(f"{text!r} begins and ends with addresses of different IP families")


class Pool:
    """A pool of IP addresses, given in the syntax that `networks` parses."""

    def __init__(self, text: str) -> None:
        self.text, self._networks = text, networks(text)

    def __contains__(self, address: str) -> bool:
        return any(ip_address(address) in network for network in self._networks)

    def has(self, family: str) -> bool:
        """Return whether the pool contains addresses of this IP family."""
        return any(self._of(family))

    def _of(self, family: str) -> Iterator[Network]:
        return (each for each in self._networks if ip_families.of(str(each)) == family)

    def choose(self, family: str, taken: Collection[str], wanted: str = "") -> str:
        """Return the requested address `wanted`, or the first free address if none is requested.

        Raises LookupError if the requested address is unavailable or the pool is exhausted.
        """
        if wanted and (wanted not in self or wanted in taken):
            problem = "is taken" if wanted in self else f"is not in the pool {self.text}"
            raise LookupError(f"spec.loadBalancerIP: {wanted} {problem}")
        every = (str(address) for network in self._of(family) for address in network)
        free = wanted or next((address for address in every if address not in taken), "")
        if not free:
            text = f"no {family} address is left in the pool {self.text}: delete a Service of type"
            raise LookupError(f"{text} LoadBalancer, or enlarge --load-balancer-pool")
        return free
