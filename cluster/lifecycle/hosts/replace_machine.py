"""`raykube replace-machine`: moves a lost host's components to the remaining hosts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from actors import added, control, discovery, files
from actors.component import ActorSpec
from actors.supervision import Phase
from cluster.cli.errors import CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec, per_host, store_access
from cluster.lifecycle import start, startup
from cluster.lifecycle.directory import client_files, clusters, host_records
from cluster.lifecycle.startup import Deadline
from cluster.lifecycle.store import store_relocation, store_replace

REPLACED_S = 60.0
"""Timeout for replacing an actor, including the time that the running actor needs to stop."""
SERVER, NODE, STORES = "api-server", "node", store_access.KINDS


def run(name: str, machine: str, wait: float) -> None:
    """Move a lost host's components to other hosts. Nodes are not moved. Raises CommandError."""
    cluster, deadline, progress = clusters.load(name), Deadline(wait), Progress()
    lost = LostComponents.of(cluster, machine)
    if not lost.names:
        hint = "`raykube status` lists unavailable hosts and their components"
        raise CommandError(f"no part of cluster {name} was on {machine}, or it is back", hint=hint)
    for member in lost.members:
        store_replace.replace_member(name, member, wait)
    if lost.others:
        with files.locked(cluster.folder), progress.step("Choosing hosts for the other components"):
            # Reload the spec, which now has the members' new hosts.
            _move(clusters.load(name), lost)
        start.refresh_kubeconfig(cluster)  # It may need to point to another API server.
    startup.wait_ready(cluster, deadline, progress)


@dataclass(frozen=True)
class LostComponents:
    """The components of a lost host.

    `members` are store members and `others` are stateless components. `servers_left` is whether an
    API server runs on another host.
    """

    members: Sequence[str]
    others: Sequence[str]
    servers_left: bool

    @classmethod
    def of(cls, cluster: ClusterSpec, machine: str) -> LostComponents:
        picture = discovery.read(cluster.folder)
        there = {
            name: entry["kind"]
            for name, entry in picture.items()
            if entry["phase"] == Phase.AWAY and entry["host"].partition("=")[2] == machine
        }
        return cls(
            [name for name, kind in there.items() if kind in STORES],
            [name for name, kind in there.items() if kind not in (*STORES, NODE, *per_host.KINDS)],
            any(e["kind"] == SERVER and e["phase"] != Phase.AWAY for e in picture.values()),
        )

    @property
    def names(self) -> list[str]:
        return [*self.members, *self.others]

    def changed(self, actors: Sequence[ActorSpec]) -> Iterator[ActorSpec]:
        """Yield the actors that must be restarted after the loss of a host, API servers first.

        If the host ran the only API server, all API clients are included, because they need the
        server's new address.
        """
        for actor in sorted(actors, key=lambda actor: actor.kind != SERVER):
            if actor.name in self.others or not (self.servers_left or actor.kind in STORES):
                yield actor


def _move(cluster: ClusterSpec, lost: LostComponents) -> None:
    with store_relocation.joined(cluster) as live:
        used = host_records.return_to(host_records.recall(cluster.folder), live)
        plan = store_relocation.planned(cluster, used, live)
        client_files.save(cluster, plan)
        for actor in lost.changed(plan.actors):
            request = {"verb": "replace", "actor": added.to_dict(actor), "settings": {}}
            control.call(cluster.folder, request, timeout_s=REPLACED_S)
