"""Finds the lost volumes and images of a cluster, which keep only their own pods from starting."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from actors.state_files import DamagedFile
from cluster.compose import ClusterSpec


def on_this_host(cluster: ClusterSpec) -> Iterator[str]:
    """Describe each loss, with its remedy."""
    # The kubelet's modules are slow to import, and a new cluster has neither directory.
    for markers in Path(cluster.path("nodes")).glob("*/created-volumes"):
        from cluster.kubelet.volumes.local_store import LocalStore

        yield from LocalStore(str(markers.parent)).lost()
    if Path(cluster.path("images")).exists():
        from cluster.engine.images.store import ImageStore

        try:
            yield from ImageStore(cluster.path("images")).lost().values()
        except DamagedFile as error:
            yield str(error)
