"""Allocates distinct networks and ports to clusters that share the hosts of a Ray cluster."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from actors.placement import Machine
from cluster.compose import ClusterSpec, layout, usual_ports
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import AlreadyExists, LifecycleError
from cluster.lifecycle.hosts import host_cleanup
from cluster.netfilter import host_routes


def new(cluster: ClusterSpec, used: Sequence[Machine], own: Machine) -> ClusterSpec:
    """Prepare the hosts for a new cluster, removing the remains of an older one of the same
    name.

    Raises LifecycleError if the hosts have no free network.
    """
    from actors.hosts import ray as ray_host

    if cluster.each_machine:
        cluster = replace(cluster, nodes=len(used))
    others = [machine for machine in used if machine != own]
    are_foreign = ray_host.ask_each(others, f"{host_cleanup.__name__}:is_foreign", cluster.folder)
    for host, is_foreign in zip(others, are_foreign, strict=True):
        if is_foreign:
            text = f"{cluster.folder} exists on {host.address}, and is not a cluster's directory"
            raise AlreadyExists(text, hint="choose another --name or RAYKUBE_HOME")
    ray_host.ask_each(others, f"{host_cleanup.__name__}:remove_cluster", cluster.folder)
    if len(used) == 1:
        return cluster
    below_10 = cluster.pod_networks and not cluster.cluster_cidr
    taken = ray_host.ask_each(used, f"{__name__}:networks", cluster.folder, below_10)
    if cluster.node_namespaces and set(clusters.NETWORKS) <= set().union(*taken):
        # The hosts route all of 10.0.0.0/8. Namespaces can reuse any part that has no Ray host.
        taken = ray_host.ask_each(used, f"{__name__}:networks", cluster.folder, False)
        taken.append(_routed(ipaddress.IPv4Network(machine.address) for machine in used))
    network = free_network(cluster.network, {each for there in taken for each in there})
    return replace(cluster, network=network)


def free_network(own: int, taken: set[int]) -> int:
    """Return a free network, preferring `own`. Raises LifecycleError."""
    for network in (own, *clusters.NETWORKS):
        if network not in taken:
            return network
    hint = clusters.FREE_A_NETWORK
    raise LifecycleError("these hosts have no free address range for another cluster", hint=hint)


def networks(folder: str, below_10: bool) -> list[int]:
    """Return the networks of this host's other clusters, whether running or stopped.

    With `below_10`, also include the networks in 10.0.0.0/8 for which this host has a route.
    """
    siblings = [each for each in Path(folder).parent.glob("*") if each != Path(folder)]
    routed = _routed(route.to for route in host_routes.table()) if below_10 else []
    return [*sorted(clusters.networks_of(siblings)), *routed]


def _routed(ranges: Iterable[ipaddress.IPv4Network]) -> list[int]:
    found = [each for each in ranges if each.prefixlen]
    return [
        network
        for network in clusters.NETWORKS
        if any(ipaddress.ip_network(f"10.{network}.0.0/15").overlaps(each) for each in found)
    ]


def with_ports(
    cluster: ClusterSpec, used: Sequence[Machine], *, is_new: bool, later: Sequence[Machine] = ()
) -> ClusterSpec:
    """Return the cluster spec with a free port assigned to each component that does not have
    one.

    `later` lists further hosts to which store members have moved. Raises HostUnavailable.
    """
    usual = {
        address: {place: port for place, port in ports.items() if place not in cluster.ports}
        for address, ports in usual_ports(layout(cluster, used)).items()
    }
    hosts = {each.pin: each for each in (*used, *later)}.values()
    asked = [(each, usual[each.address]) for each in hosts if usual.get(each.address)]
    if not is_new and not cluster.ports:  # The cluster predates port allocation.
        return replace(
            cluster, ports={place: p for _, ports in asked for place, p in ports.items()}
        )
    from actors.hosts import ray as ray_host

    calls = [(each, (cluster.folder, each.address, ports)) for each, ports in asked]
    chosen = ray_host.ask_apart("actors.ports:reserve", calls)
    return replace(
        cluster, ports=cluster.ports | {p: n for ports in chosen for p, n in ports.items()}
    )
