"""`raykube stop`: stops a cluster and keeps its data."""

from __future__ import annotations

from cluster.cli.progress import Progress
from cluster.lifecycle import shutdown
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.hosts import host_cleanup


def run(name: str, everything: bool, force: bool, quiet: bool) -> None:
    """Stop one cluster, or all of the user's clusters. Raises CommandError."""
    progress = Progress(quiet=quiet)
    for each in clusters.names() if everything else [name]:
        cluster = clusters.load(each)
        with progress.step(f"Stopping cluster {each}"):
            shutdown.end(cluster, host_cleanup.halt_pods, host_cleanup.halt_pods, force=force)
    progress.say("All data is kept. Run `raykube start` to resume.")
