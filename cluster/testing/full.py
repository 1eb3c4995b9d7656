"""`full_cluster`: what `raykube up` starts, for the time of a block."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterator
from pathlib import Path

from cluster.testing.cluster import Cluster
from cluster.testing.commands import Commands

NAME = "test"


@contextlib.contextmanager
def full_cluster(*options: str) -> Iterator[Cluster]:
    """`options` are those of `raykube up`: `full_cluster("--nodes", "2")`.

    Components are named as in `raykube status`. Nothing is left when the block ends."""
    home = tempfile.mkdtemp(prefix="rk-")  # short: it holds a Unix socket
    commands = Commands(home, NAME)
    kubeconfig = Path(home, "kubeconfig")
    try:
        commands.run("up", "--quiet", "--kubeconfig", str(kubeconfig), *options)
        with contextlib.closing(Cluster(kubeconfig, commands)) as cluster:
            yield cluster
    finally:
        commands.down()
        with contextlib.suppress(OSError):
            kubeconfig.unlink(missing_ok=True)
            Path(home).rmdir()
