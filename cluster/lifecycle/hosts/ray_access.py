"""Connects an operation to the Ray cluster of a running cluster."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from actors.errors import ActorError
from actors.placement import Machine
from cluster.compose import ClusterSpec, store_access
from cluster.lifecycle import startup
from cluster.lifecycle.directory import host_records
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.store.store_directories import Directories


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
