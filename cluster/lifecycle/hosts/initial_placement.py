"""Adapts a starting cluster's spec to the Ray cluster that this process is connected to."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from actors.placement import Machine, find
from cluster.compose import ClusterSpec, control_plane_hosts
from cluster.compose.control_plane_hosts import MOVABLE, STORES, Replica
from cluster.compose.layout import is_single_host, layout
from cluster.lifecycle.directory import host_records
from cluster.lifecycle.errors import InvalidRequest


def for_ray_cluster(cluster: ClusterSpec, live: Sequence[Machine], *, is_new: bool) -> ClusterSpec:
    """Check a new cluster's selector, and record whether Ray stops idle hosts."""
    from actors.hosts import ray as ray_host

    if is_new and not any(control_plane_hosts.is_selected(cluster, host) for host in live):
        labels = {f"{key}={value}" for host in live for key, value in host.labels.items()}
        listed = sorted(each for each in labels if not each.startswith("ray.io/node-id="))
        shown = ", ".join(listed[:20]) or "none"
        raise InvalidRequest(
            f"--control-plane-selector {cluster.control_plane_selector} matches no Ray host",
            hint=f"`ray start --labels` sets labels; the hosts have {shown}",
        )
    if cluster.ray_autoscaling is not None or not (is_new or cluster.home):
        return cluster
    heads = [host for host in live if host.is_head]
    findings = ray_host.ask_each(heads, "actors.hosts.ray_autoscaling:is_enabled_on_head")
    if not is_new:  # The store of an older release keeps its number of hosts.
        original = host_records.return_to(host_records.recall(cluster.folder), live)
        hosts = {member.machine.pin for member in layout(cluster, original).members}
        cluster = replace(cluster, min_hosts=max(cluster.min_hosts, len(hosts)))
    return replace(cluster, ray_autoscaling=any(findings))


def for_restart(
    cluster: ClusterSpec, original: Sequence[Machine], live: Sequence[Machine]
) -> ClusterSpec:
    """Choose new hosts for the replicas that have no data and whose hosts are down."""
    if is_single_host(cluster, original):
        return cluster
    # The layout follows the named hosts that the cluster began with, but not those that came later.
    later = [each.machine for each in host_records.recall(cluster.folder) if each.came_later]
    current = {host.pin: (find(host, live) or host).pin for host in later}
    cluster = replace(
        cluster, moved={name: current.get(pin, pin) for name, pin in cluster.moved.items()}
    )
    joined = host_records.of_added(cluster.folder) if cluster.each_machine else []
    nodes = [Replica(name, each.machine.pin) for each in joined for name in each.nodes]
    kinds = set(MOVABLE) - set(STORES)
    return control_plane_hosts.without_absent_hosts(cluster, original, live, kinds, nodes)
