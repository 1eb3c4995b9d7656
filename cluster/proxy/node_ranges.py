"""The pod CIDRs that a node's kernel rules depend on. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network

from cluster.machinery import ip_families
from cluster.netfilter import families
from cluster.netfilter.families import Family
from cluster.proxy.modes import Settings
from cluster.proxy.rules import Rule


@dataclass(frozen=True)
class NodeRanges:
    """The pod CIDRs of a node, its host and its cluster, for one IP family."""

    table: str
    """The name of the node's rules."""
    pods: str
    """The pod CIDR of this node."""
    all_pods: str
    """The pod CIDR of the cluster."""
    beside: Sequence[str] = ()
    """The pod CIDRs of all nodes on this host, including this node."""
    is_first: bool = False
    """Whether this node receives the host's external traffic."""

    @classmethod
    def each(cls, settings: Settings) -> list[NodeRanges]:
        """Return one instance per IP family of the node's pods."""
        return [cls._of(settings, name) for name in ip_families.of_list(settings.pods)]

    @classmethod
    def _of(cls, settings: Settings, family: str) -> NodeRanges:
        own, every = (ip_families.first(r, family) for r in (settings.pods, settings.all_pods))
        beside = tuple(ip_families.first(each, family) for each in settings.beside)
        return cls(settings.table, own, every, beside, settings.for_machine)

    @property
    def family(self) -> Family:
        return families.of(self.pods)

    @property
    def address(self) -> str:
        """The node's own address in its pod CIDR. SNAT to it routes replies through the node."""
        return str(ip_network(self.pods)[1])

    def is_pod(self, address: str) -> bool:
        """Whether the address is in the cluster's pod CIDR. Other backends need SNAT."""
        return ip_address(address) in ip_network(self.all_pods)


def has_others(rule: Rule) -> bool:
    """Whether a forwarding rule has separate backends for clients that run on other nodes."""
    near = rule.locality
    return near is not None and bool(near.rest or any(near.others.values()))
