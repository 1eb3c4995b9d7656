"""Chooses the hosts of store members and API servers by Ray's labels. This module does no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace

from actors.placement import Machine
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.layout import hosts_for, layout


def best_host(taken: Sequence[Machine], hosts: Sequence[Machine]) -> Machine:
    """Return the host for one more replica, given the host of each other replica.

    A durable host beats any spot host, even if it has replicas, because a cloud can reclaim all
    spot hosts at once. The head breaks ties, because Ray depends on it anyway.
    """
    by_host, by_zone = Counter(each.pin for each in taken), Counter(each.zone for each in taken)

    def rank(host: Machine) -> tuple[object, ...]:
        crowding = by_host[host.pin], by_zone[host.zone]
        return host.is_spot, crowding, not host.is_head, host.host, host.address

    return min(hosts, key=rank)


def assign(cluster: ClusterSpec, hosts: Sequence[Machine]) -> ClusterSpec:
    """Record the best hosts for a new cluster, where they differ from the layout's own order."""
    default, moved = layout(cluster, hosts), {}
    for replicas, candidates in (
        (default.members, hosts),
        (default.aux_members, hosts),
        (default.api_servers, hosts_for(cluster, "api-server", hosts)),
    ):
        taken: list[Machine] = []
        for replica in replicas:
            taken.append(host := best_host(taken, candidates))
            if host != replica.machine:  # A named host may return at another address.
                moved[replica.name] = f"host={host.host}" if host.host else host.pin
    return replace(cluster, moved=moved)


def fatal_hosts(members: Mapping[str, str]) -> dict[str, list[str]]:
    """Given the host of each member, return the hosts without which the store has no quorum."""
    by_host = {
        host: [name for name in members if members[name] == host] for host in members.values()
    }
    return {host: names for host, names in by_host.items() if 2 * len(names) >= len(members)}
