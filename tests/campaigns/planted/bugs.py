"""Which bug each experiment of the catalogue has to find."""

from __future__ import annotations

import os

from actors.simulation.patching import Patch
from campaigns.planted import clients, control, nodes, servers, store, supervision

VARIABLE = "RAYKUBE_PLANTED_BUG"
"""Names the bug in the environment of all processes that have it."""

BUGS: dict[str, Patch] = {
    **store.PLANTED, **servers.PLANTED, **clients.PLANTED, **control.PLANTED, **nodes.PLANTED,
    **supervision.PLANTED,
}  # fmt: skip

EXPERIMENTS: dict[str, str] = {
    **store.EXPERIMENTS, **servers.EXPERIMENTS, **clients.EXPERIMENTS, **control.EXPERIMENTS,
    **nodes.EXPERIMENTS, **supervision.EXPERIMENTS,
}  # fmt: skip


def plant() -> None:
    """For as long as this process lives, and in its forks."""
    BUGS[os.environ[VARIABLE]]().__enter__()
