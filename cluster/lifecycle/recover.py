"""Restarts a cluster whose store has lost its quorum, with a store rebuilt from a survivor."""

from __future__ import annotations

from cluster.compose import ClusterSpec
from cluster.lifecycle import intents, shutdown, start
from cluster.lifecycle.directory import clusters, state
from cluster.lifecycle.errors import InvalidRequest, StoreLost
from cluster.lifecycle.hosts import ray_access
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store import (
    store_client,
    store_directories,
    store_recovery,
)


def recover(
    name: str, wait_s: float, progress: Progress, *, ray_address: str = ""
) -> start.Started | None:
    """Stop the cluster, and start it with the intent that makes the start rebuild its store."""
    directory = clusters.load(name).folder
    if incomplete := intents.incomplete_data(directory):
        raise incomplete.refusal(name)
    with intents.exclusive(directory, progress, "recovery"):
        cluster = clusters.load(name)
        is_resumed = intents.find(directory, Operation.RECOVER) is not None
        if state.of(cluster) is state.State.RUNNING and not is_resumed:
            _check_needed(cluster)
        with intents.running(directory, Intent(Operation.RECOVER, "store recover")):
            with progress.step(f"Stopping cluster {name}"):
                shutdown.stop(cluster, progress, force=True)
            try:
                return start.start(name, wait_s, progress, ray_address=ray_address)
            except StoreLost:
                # A second run would fail too.
                intents.discard(directory, Operation.RECOVER)
                raise


def _check_needed(cluster: ClusterSpec) -> None:
    """Raise LifecycleError if stopping the cluster would not help, or would lose data."""
    option, groups = f"--name {cluster.name}", store_directories.groups_of(cluster)
    serving = {group for group in groups if store_client.has_quorum(cluster, group)}
    unnecessary = InvalidRequest(
        "a majority of the store has its data, so there is nothing to recover",
        hint=f"`raykube status {option}` shows why a member is down",
    )
    if serving.issuperset(groups):
        raise unnecessary
    with ray_access.reaching(cluster) as directories:
        cluster = store_directories.adopt_ids(cluster, directories)
        lost = store_recovery.lost_stores(cluster, directories)
    if not lost:
        raise unnecessary
    if not serving.isdisjoint(lost):
        raise InvalidRequest(
            "a store still has a quorum, although most of its directories are unusable",
            hint=f"run `raykube store snapshot {option} FILE` and `raykube stop {option}` first",
        )
