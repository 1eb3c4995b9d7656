"""Restarts components one at a time, so that the cluster stays available."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping
from typing import Any

from actors import control
from actors.control import messages
from actors.supervision import Phase
from cluster.compose import ClusterSpec, per_host, store_access
from cluster.compose.adding import EXPERIMENT_CONTROLLER
from cluster.compose.planning import PUBLISHED_PORTS, REGISTRY
from cluster.lifecycle import startup, supervisors
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.errors import NotReady
from cluster.lifecycle.progress import Progress

ORDER = (
    *store_access.KINDS, "api-server", "controller-manager", "scheduler", "fleet", "node",
    PUBLISHED_PORTS, REGISTRY, EXPERIMENT_CONTROLLER, *per_host.KINDS,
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


def restart_all(
    cluster: ClusterSpec,
    names: Collection[str],
    deadline: Deadline,
    progress: Progress,
    *,
    together: bool = False,
) -> None:
    """Restart these actors, each after the one before it is ready again.

    With `together`, no restart waits for readiness. That is necessary after certificates have
    expired, because a restarted component cannot connect to peers that still use them.
    """
    with supervisors.reporting_errors(cluster.name):
        picture = control.call(cluster.folder, messages.GetStates())
    actors = [name for name in in_order(picture) if name in names]
    for actor in actors:
        with progress.step(f"Restarting {actor}"):
            kind = picture[actor]["kind"]
            peers = [name for name in picture if picture[name]["kind"] == kind and name != actor]
            for peer in peers if kind in store_access.KINDS and not together else ():
                wait_for(cluster, peer, deadline)  # The store keeps its quorum.
            _stop(cluster, actor, deadline)
            if not together:
                wait_for(cluster, actor, deadline)
    for actor in actors if together else ():
        wait_for(cluster, actor, deadline)


def _stop(cluster: ClusterSpec, actor: str, deadline: Deadline) -> None:
    """Stop an actor's process, if it has one. The supervisor then starts another."""
    entry = _wait_until(cluster, actor, deadline, lambda entry: entry["phase"] != Phase.STARTING)
    if pid := entry.get("pid"):
        with supervisors.reporting_errors(cluster.name):
            control.call(cluster.folder, messages.Restart(actor), timeout_s=RESTART_S)
        _wait_until(cluster, actor, deadline, lambda entry: entry["pid"] != pid)


def wait_for(cluster: ClusterSpec, actor: str, deadline: Deadline) -> None:
    """Wait until an actor is ready, unless its host is down. Raises NotReady."""
    _wait_until(
        cluster, actor, deadline, lambda entry: entry["ready"] or entry["phase"] == Phase.AWAY
    )


def _wait_until(
    cluster: ClusterSpec, actor: str, deadline: Deadline, condition: Callable[[Any], bool]
) -> Mapping[str, Any]:
    """Return the actor's state once it meets the condition, or {} if it has been removed."""
    allowed_s = deadline.left_s()
    while True:
        picture = startup.components(cluster.folder)
        entry: Mapping[str, Any] = picture.get(actor, {})
        if picture and (not entry or condition(entry)):
            return entry
        if deadline.left_s() == 0:
            status = startup.status_text(entry) if picture else "the supervisor does not respond"
            raise NotReady(
                f"the operation reached its time limit after waiting {allowed_s:.0f} s "
                f"for {actor}: {status}",
                hint=f"see `raykube logs {actor} --name {cluster.name}`",
            )
        time.sleep(0.05)
