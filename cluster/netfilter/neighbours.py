"""Announces the IPv6 addresses of load balancers to other hosts with proxy NDP.

With IPv4, a host responds to ARP for all its addresses on every link. With IPv6, each address must
be configured on a link. All hosts of a cluster respond to solicitations. A neighbour keeps using
the first host that responded, and solicits again when that host is gone (RFC 4861, section 7.2.7).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from ipaddress import IPv6Address, IPv6Network

from cluster.machinery import ip_families
from cluster.machinery.ip_families import IPV6
from cluster.netfilter import host_routes
from cluster.netfilter.rtnetlink import Netlink

_ALLOWED = "/proc/sys/net/ipv6/conf/{}/proxy_ndp"


def set_proxied(wanted: Iterable[str], pool: Sequence[str]) -> None:
    """Set the proxy NDP entries for the pool's ranges to exactly `wanted`. Raises OSError."""
    ranges = [IPv6Network(each) for each in ip_families.among(pool, IPV6)]
    if not ranges:
        return
    asked = {each for each in ip_families.among(wanted, IPV6) if _is_in(each, ranges)}
    links = {each: link for each in asked if (link := _link_of(each))}
    with Netlink() as own:
        now = {each for each in own.ndp_proxies() if _is_in(each[0], ranges)}
        new = {(address, own.index(link)) for address, link in links.items()}
        for address, index in now - new:
            own.remove_ndp_proxy(address, index)
        for link in {*links.values()}:
            _allow(link)
        for address, index in new - now:
            own.add_ndp_proxy(address, index)


def _is_in(address: str, ranges: Iterable[IPv6Network]) -> bool:
    return any(IPv6Address(address) in each for each in ranges)


def _link_of(address: str) -> str:
    """Return the interface whose subnet contains the address, or "" if the address is routed."""
    own = [
        route
        for route in host_routes.table_ipv6()
        if route.is_on_link
        and route.link != "lo"
        and route.to.prefixlen
        and IPv6Address(address) in route.to
    ]
    return max(own, key=lambda route: route.to.prefixlen).link if own else ""


def _allow(link: str) -> None:
    """Enable proxy NDP on a link. It is never disabled again."""
    with open(_ALLOWED.format(link), "w", encoding="utf-8") as file:
        file.write("1")
