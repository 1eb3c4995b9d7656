"""`raykube stop`: stops a cluster and keeps its data."""

from __future__ import annotations

from cluster.cli import clusters, ending, leaving
from cluster.cli.progress import Progress


def run(name: str, everything: bool, force: bool, quiet: bool) -> None:
    """Stop one cluster, or all of the user's clusters. Raises CommandError."""
    progress = Progress(quiet=quiet)
    for each in clusters.names() if everything else [name]:
        cluster = clusters.load(each)
        with progress.step(f"Stopping cluster {each}"):
            ending.end(cluster, leaving.halt_pods, leaving.halt_pods, force=force)
    progress.say("All data is kept. Run `raykube start` to resume.")
