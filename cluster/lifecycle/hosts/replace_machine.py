"""Moves a lost host's components to the remaining hosts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass

from actors import added, control, discovery
from actors.component import ActorSpec
from actors.supervision import Phase
from cluster.compose import ClusterSpec, per_host, store_access
from cluster.lifecycle import intents, startup
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import client_files, clusters, host_records, kubeconfig_exports
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store import store_relocation, store_replace

REPLACED_S = 60.0
"""Timeout for replacing an actor, including the time that the running actor needs to stop."""
SERVER, NODE, STORES = "api-server", "node", store_access.KINDS


def replace_host(name: str, host: str, wait_s: float, progress: Progress) -> None:
    """Move a lost host's components to other hosts. Nodes are not moved."""
    directory = clusters.load(name).folder
    with intents.exclusive(directory, progress):
        cluster, deadline = clusters.load(name), Deadline(wait_s)
        pending = intents.find(directory, Operation.REPLACE_HOST, host)
        lost = LostComponents(**pending.details) if pending else LostComponents.of(cluster, host)
        if not lost.names:
            hint = "`raykube status` lists unavailable hosts and their components"
            raise LifecycleError(
                f"no part of cluster {name} was on {host}, or it is back", hint=hint
            )
        intent = Intent(Operation.REPLACE_HOST, f"replace-host {host}", asdict(lost), host)
        with intents.running(directory, intent):
            # Each step reloads the spec, which has the members' new hosts.
            for member in lost.members:
                if store_replace.rebuild(clusters.load(name), member, wait_s, progress):
                    progress.say(f"{member} is in sync again and votes")
            if lost.others:
                with progress.step("Choosing hosts for the other components"):
                    _move(clusters.load(name), lost)
                kubeconfig_exports.refresh(cluster, progress)  # The API server may have moved.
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
        server's new address. The first controller manager publishes the addresses of schedulers
        and controller managers.
        """
        names = set(self.others)
        if any(a.name in names and a.kind in ("scheduler", "controller-manager") for a in actors):
            names.add("controller-manager-0")
        for actor in sorted(actors, key=lambda actor: actor.kind != SERVER):
            if actor.name in names or not (self.servers_left or actor.kind in STORES):
                yield actor


def _move(cluster: ClusterSpec, lost: LostComponents) -> None:
    with store_relocation.joined(cluster) as live:
        used = host_records.return_to(host_records.recall(cluster.folder), live)
        plan = store_relocation.planned(cluster, used, live)
        client_files.save(cluster, plan)
        for actor in lost.changed(plan.actors):
            request = {"verb": "replace", "actor": added.to_dict(actor), "settings": {}}
            control.call(cluster.folder, request, timeout_s=REPLACED_S)
