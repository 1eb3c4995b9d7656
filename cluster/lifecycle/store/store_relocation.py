"""Moves a store member from a lost host to another host."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace

from actors import discovery
from actors.component import ActorSpec
from actors.errors import ActorError
from actors.placement import Machine
from actors.supervision import Phase
from cluster import compose
from cluster.compose import ClusterSpec, store_access
from cluster.compose.control_plane_hosts import best_host
from cluster.lifecycle import startup, supervisors
from cluster.lifecycle.directory import client_files, clusters, host_records, key_files
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import shared_hosts
from cluster.lifecycle.store.store_directories import Directories


def is_away(cluster: ClusterSpec, member: str) -> bool:
    """Return whether the member's host has left the Ray cluster."""
    return bool(discovery.read(cluster.folder).get(member, {}).get("phase") == Phase.AWAY)


def move(cluster: ClusterSpec, member: str) -> ActorSpec:
    """Record a new host for the member in the cluster directory, and return its actor spec.

    Raises LifecycleError.
    """
    with joined(cluster) as live:
        return _move(cluster, member, live)


def move_per_host_actors(cluster: ClusterSpec) -> None:
    """Move the standby supervisors and the backup actors to the hosts that now run store
    members.

    Raises LifecycleError.
    """
    if not cluster.moved:
        return
    used = [each.machine for each in host_records.recall(cluster.folder) if not each.came_later]
    try:
        supervisors.follow_members(cluster, compose.layout(cluster, used))
    except ActorError as error:
        raise LifecycleError(f"failed to move the standbys: {error}", hint="try again") from error


@contextlib.contextmanager
def joined(cluster: ClusterSpec) -> Iterator[list[Machine]]:
    """Connect to the cluster's Ray and yield the live hosts. Raises LifecycleError."""
    from actors.hosts import ray as ray_host

    try:
        ray_host.connect(startup.ray_address_of(cluster), cluster.name)
        try:
            yield ray_host.machines()
        finally:
            ray_host.disconnect()
    except ActorError as error:
        raise LifecycleError(str(error), hint="see `raykube status`") from error


@contextlib.contextmanager
def reaching(cluster: ClusterSpec) -> Iterator[Directories]:
    """Yield the data directories of a running cluster. Raises LifecycleError."""
    if not startup.ray_address_of(cluster):
        yield Directories(cluster.path("store"), [*store_access.all_places(cluster.folder)], {})
        return
    with joined(cluster) as live:
        used = host_records.return_to(host_records.recall(cluster.folder), live)
        yield Directories.in_ray(cluster, used)


def _move(cluster: ClusterSpec, member: str, live: Sequence[Machine]) -> ActorSpec:
    known = host_records.recall(cluster.folder)
    used = host_records.return_to(known, live)
    members = compose.layout(cluster, used).members_of(store_access.group_of(member))
    standing = [each for each in members if each.name != member]
    target = best_host([each.machine for each in standing], live)
    cluster = replace(cluster, moved=cluster.moved | {member: target.pin})
    plan = planned(cluster, used, live, target)
    client_files.save_members(cluster, plan)
    return next(actor for actor in plan.actors if actor.name == member)


def planned(
    cluster: ClusterSpec, used: Sequence[Machine], live: Sequence[Machine], *later: Machine
) -> compose.Plan:
    """Assign the cluster's actors to hosts, save the assignment and return the plan.

    `used` lists the cluster's original hosts, and `later` the hosts that were added since.
    """
    from actors.hosts import ray as ray_host

    cluster = clusters.save(shared_hosts.with_ports(cluster, [*used, *later], is_new=False))
    plan = compose.plan(cluster, used, key_files.read(cluster, live))
    host_records.remember(cluster.folder, plan, used, ray_host.own_machine(live))
    return plan
