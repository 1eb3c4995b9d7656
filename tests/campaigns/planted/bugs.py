"""Which bug each experiment of the catalogue has to find."""

from __future__ import annotations

import os

from campaigns.patching import Patch
from campaigns.planted import clients, control, nodes, servers, store, supervision

VARIABLE = "RAYKUBE_PLANTED_BUG"
"""The environment variable that names the bug to plant. It is empty in a control run."""

BUGS: dict[str, Patch] = {
    **store.PLANTED, **servers.PLANTED, **clients.PLANTED, **control.PLANTED, **nodes.PLANTED,
    **supervision.PLANTED,
}  # fmt: skip

EXPERIMENTS: dict[str, str] = {
    **store.EXPERIMENTS, **servers.EXPERIMENTS, **clients.EXPERIMENTS, **control.EXPERIMENTS,
    **nodes.EXPERIMENTS, **supervision.EXPERIMENTS,
}  # fmt: skip


def plant() -> None:
    """Plant the bug for the lifetime of this process and its forks."""
    if bug := os.environ[VARIABLE]:
        BUGS[bug]().__enter__()
