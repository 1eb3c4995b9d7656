"""Restarts components one at a time, so that the cluster stays available."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from actors import control, discovery
from actors.errors import ActorError
from cluster.cli.errors import NOT_READY, CommandError
from cluster.compose import ClusterSpec, per_host, store_access
from cluster.compose.planning import PUBLISHED_PORTS, REGISTRY
from cluster.lifecycle.startup import Deadline

ORDER = (
    *store_access.KINDS, "api-server", "controller-manager", "scheduler", "fleet", "node",
    PUBLISHED_PORTS, REGISTRY, *per_host.KINDS,
)  # fmt: skip
"""Restart order: each component precedes the components that depend on it."""
RESTART_S = 60.0
"""How long an actor may take to stop; the supervisor kills it after 25 s."""


def in_order(picture: Mapping[str, Any]) -> list[str]:
    """Return actor names in restart order. Leaders come last, so leadership moves only once."""
    actors = [(name, entry) for name, entry in picture.items() if entry["kind"] in ORDER]

    def rank(actor: tuple[str, Any]) -> tuple[int, bool, str]:
        name, entry = actor
        leads = entry.get("facts", {}).get("leader") in (True, name)
        return ORDER.index(entry["kind"]), leads, name

    return [name for name, _ in sorted(actors, key=rank)]


def restart(cluster: ClusterSpec, actor: str, deadline: Deadline) -> None:
    """Stop an actor gracefully and wait until it is ready again. Raises CommandError."""
    before = discovery.read(cluster.folder).get(actor, {}).get("pid")
    try:
        control.call(cluster.folder, {"verb": "restart", "name": actor}, timeout_s=RESTART_S)
    except ActorError as error:
        hint = f"see `raykube status --name {cluster.name}`"
        raise CommandError(str(error), hint=hint) from error
    while not discovery.has_restarted(discovery.read(cluster.folder).get(actor, {}), before):
        if deadline.left_s() == 0:
            raise CommandError(
                f"{actor} is not ready after {deadline.wait_s:g} s",
                hint=f"raykube logs {actor}",
                code=NOT_READY,
            )
        time.sleep(0.05)
