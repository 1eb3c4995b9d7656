"""Allocates distinct networks and ports to clusters that share the hosts of a Ray cluster."""

from __future__ import annotations

import contextlib
import ipaddress
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from actors.placement import Machine
from actors.state_files import DamagedFile
from cluster.compose import ClusterSpec, copies, layout, usual_ports
from cluster.kubelet.network import used_ranges
from cluster.kubelet.network.used_ranges import Use
from cluster.lifecycle.directory import clusters, spec_file
from cluster.lifecycle.errors import AlreadyExists, LifecycleError
from cluster.lifecycle.hosts import host_cleanup, ranges
from cluster.machinery import ip_families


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
    uses: list[Use] = []
    if cluster.cluster_cidr:
        remote = ray_host.ask_each(others, f"{used_ranges.__name__}:of_host")
        for host, of_host in zip(others, remote, strict=True):
            ranges.check_free(cluster, of_host, host.address)
    elif cluster.pod_networks:
        uses = addresses_in_use(cluster.folder)
        for of_host in ray_host.ask_each(others, f"{__name__}:addresses_in_use", cluster.folder):
            uses += of_host
    if len(used) > 1:
        taken = ray_host.ask_each(used, f"{__name__}:networks", cluster.folder)
        cluster = replace(cluster, network=free_network(cluster.network, set().union(*taken), uses))
    return ranges.avoiding(cluster, uses)


def free_network(own: int, taken: set[int], uses: Sequence[Use] = ()) -> int:
    """Return a free network, preferring unused ranges and then `own`. Raises LifecycleError."""
    for network in ranges.by_preference((own, *clusters.NETWORKS), uses):
        if network not in taken:
            return network
    hint = clusters.FREE_A_NETWORK
    raise LifecycleError("these hosts have no free address range for another cluster", hint=hint)


def networks(folder: str) -> list[int]:
    """Return the networks of this host's other clusters, whether running or stopped."""
    return sorted(clusters.networks_of(_siblings(folder)))


def addresses_in_use(folder: str) -> list[Use]:
    """Return what this host uses, including the ranges of stopped clusters, which lack routes."""
    uses = used_ranges.of_host()
    for directory in _siblings(folder):
        with contextlib.suppress(OSError, DamagedFile, LifecycleError):
            other = spec_file.read(Path(copies.best(str(directory))))
            for each in ip_families.each(other.inside):
                uses.append(Use(ipaddress.ip_network(each), f"the cluster {other.name}"))
    return uses


def _siblings(folder: str) -> list[Path]:
    return [each for each in Path(folder).parent.glob("*") if each != Path(folder)]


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
