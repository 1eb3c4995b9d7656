"""Moves replicas of a running cluster's control plane to other hosts, one at a time.

A replica stops before its successor starts, because both have the same name and, with a shared
home, the same directory. Its peers serve in between.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from actors import control, discovery, replica
from actors.control import messages
from actors.errors import ActorError
from actors.placement import Machine, pinned_host
from actors.supervision import Phase
from cluster import compose
from cluster.compose import ClusterSpec, control_plane_hosts, store_access
from cluster.compose.control_plane_hosts import MOVABLE, SERVER, STORES, Move, Planner
from cluster.lifecycle import component_settings, intents, rolling_restart, startup, supervisors
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import (
    added_actors,
    client_files,
    clusters,
    host_records,
    key_files,
    kubeconfig,
    kubeconfig_exports,
)
from cluster.lifecycle.errors import LifecycleError, NotReady
from cluster.lifecycle.hosts import host_cleanup, placement_review, ray_access, shared_hosts
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.store import store_replace

T = TypeVar("T")
READY_S = 20.0
"""How long a replica that is not ready on its new host delays the next move."""
MOVES_MAX = 100
"""The limit of one run. The supervisor starts another run if moves remain."""


def reconcile(name: str, wait_s: float, progress: Progress) -> None:
    """Make the moves that the planner asks for."""
    with _mover(name, wait_s, progress) as mover:
        for _ in range(MOVES_MAX):
            planner = mover.observe()
            move = placement_review.next_move(planner)
            if move is None or (planner.successor(planner.cluster.home) and not move.is_urgent):
                return
            mover.attempt(planner, move)


def replace_host(name: str, host: str, wait_s: float, progress: Progress) -> None:
    """Move a lost host's components to other hosts. Nodes are not moved."""
    cluster = clusters.load(name)
    with contextlib.ExitStack() as until_ready:
        with _mover(name, wait_s, progress) as mover:
            lost = _lost_components(cluster, host)
            intent = Intent(Operation.REPLACE_HOST, f"replace-host {host}", subject=host)
            until_ready.enter_context(intents.running(cluster.folder, intent))
            mover.evacuate(lost)
        try:
            startup.wait_ready(clusters.load(name), Deadline(wait_s), progress)
        except NotReady:  # All components have moved, and the supervisor does the rest.
            intents.discard(cluster.folder, Operation.REPLACE_HOST, subject=host)
            raise


def evacuate_host(name: str, host: str, wait_s: float, progress: Progress) -> None:
    """Like `replace_host`, for the supervisor, which repeats this while a component is left.

    An intent would stay for good if the host returned after a failed attempt.
    """
    with _mover(name, wait_s, progress) as mover:
        mover.evacuate(_lost_components(clusters.load(name), host))
    intents.discard(clusters.load(name).folder, Operation.REPLACE_HOST, subject=host)


def _lost_components(cluster: ClusterSpec, host: str) -> list[str]:
    """Return the components to move. Raises LifecycleError if the host needs no replacement."""
    lost = [
        actor
        for actor, entry in startup.components(cluster.folder).items()
        if entry["kind"] in MOVABLE
        and entry["phase"] == Phase.AWAY
        and pinned_host(entry["host"]) == host
    ]
    if not lost and not intents.find(cluster.folder, Operation.REPLACE_HOST, host):
        hint = "`raykube status` lists unavailable hosts and their components"
        text = f"no part of cluster {cluster.name} was on {host}, or it is back"
        raise LifecycleError(text, hint=hint)
    return lost


def replace_member(
    name: str, member: str, wait_s: float, progress: Progress, **options: bool
) -> bool:
    """Call `store_replace.replace_member`, or move the member if its host is down."""
    entry = discovery.read(clusters.load(name).folder).get(member, {})
    if entry.get("kind") not in STORES or entry["phase"] != Phase.AWAY:
        return store_replace.replace_member(name, member, wait_s, progress, **options)
    with _mover(name, wait_s, progress) as mover:
        mover.evacuate([member])
    return True


@contextlib.contextmanager
def _mover(name: str, wait_s: float, progress: Progress) -> Iterator[_Mover]:
    cluster = clusters.load(name)
    if not startup.ray_address_of(cluster):
        raise LifecycleError(f"cluster {name} has a private Ray head, so it has no other hosts")
    with intents.exclusive(cluster.folder, progress), ray_access.joined(cluster):
        yield _Mover(cluster, wait_s, progress)


class _Mover:
    """Executes moves. The caller has locked the plan, and is connected to Ray."""

    def __init__(self, cluster: ClusterSpec, wait_s: float, progress: Progress) -> None:
        self._name, self._folder = cluster.name, cluster.folder
        self._wait_s, self._progress = wait_s, progress
        self._unusable: set[str] = set()
        supervisor = discovery.read(cluster.folder).get("supervisor", {})
        self._is_upgraded = "placement" in supervisor.get("facts", {})

    def observe(self) -> Planner:
        cluster = added_actors.with_fleets(clusters.load(self._name))
        planner = placement_review.observe(cluster, self._request(messages.GetStates()))
        return replace(planner, unusable=frozenset(self._unusable))

    def evacuate(self, names: Collection[str]) -> None:
        """Finish interrupted moves, and move the named replicas if their hosts are still down."""
        for _ in range(MOVES_MAX):
            planner = self.observe()
            live = {host.pin for host in planner.live}
            left = [r for r in planner.movable() if r.name in names and r.host not in live]
            planner = replace(planner, lost={*planner.lost, *(each.host for each in left)})
            if intents.subjects(self._folder, Operation.MOVE):
                move = placement_review.next_move(planner)
            elif left:
                target = planner.best_host(left[0])
                move = Move(left[0], target, "because its host is lost") if target else None
            else:
                return
            if move is None:
                break
            self.attempt(planner, move)
        text = f"no host can run {', '.join(names)}"
        raise LifecycleError(text, hint="add a host to the Ray cluster, then try again")

    def attempt(self, planner: Planner, move: Move) -> None:
        """Make a move, or else exclude its target from the further moves of this run."""
        name, target = move.replica.name, move.target
        if move.replica.kind in STORES:
            store_replace.require_majority(planner.cluster, name)
        elif move.replica.kind == SERVER and not self._is_upgraded:
            text = f"failed to move {name}: its clients run an older release"
            raise LifecycleError(text, hint="`raykube upgrade` moves it")
        original = host_records.return_to(host_records.recall(self._folder), planner.live)
        after = planner.with_host(name, target.pin).movable()
        cluster = control_plane_hosts.recorded(planner.cluster, original, after)
        self._progress.say(f"Checking {target.address} for {name}")
        try:
            _check_target(cluster, move)
            cluster = shared_hosts.with_ports(cluster, original, is_new=False, later=[target])
        except (ActorError, LifecycleError, OSError) as error:
            self._progress.warn(f"cannot move {name} to {target.address}: {error}")
            self._unusable.add(target.pin)
            return
        plan = compose.plan(cluster, original, key_files.read(cluster, planner.live))
        self._progress.say(f"Moving {move}")
        intent = Intent(Operation.MOVE, "", {"target": target.pin}, name)
        if move.replica.kind in STORES:
            group = store_access.group_of(name)
            peer = plan.layout.addresses_of(group, group.peer_port)[name]
            intent = store_replace.with_learner(self._folder, intent, peer)
        with intents.running(self._folder, intent):
            self._move(replace(planner, cluster=cluster), original, plan, move)
        is_peer_next = any(
            r.kind == move.replica.kind and r.host in planner.draining for r in after
        )
        if is_peer_next or not move.is_urgent:
            with contextlib.suppress(NotReady):
                rolling_restart.wait_for(cluster, name, Deadline(READY_S))

    def _move(
        self, planner: Planner, original: list[Machine], plan: compose.Plan, move: Move
    ) -> None:
        cluster, name = planner.cluster, move.replica.name
        actor = next(each for each in plan.actors if each.name == name)
        if actor.kind in STORES:
            with intents.exclusive(self._folder, self._progress, "members"):
                self._retire_member(planner, move)
                self._save(planner, original, plan)
                store_replace.rebuild(cluster, name, self._wait_s, self._progress, moved=actor)
            self._progress.say(f"{name} is in sync again and votes")
            supervisors.follow_members(cluster, plan.layout)
        else:
            self._save(planner, original, plan)
            self._request(messages.Replace(actor))
        # Running components learn the new address by themselves, but a restarted one would not.
        for spec in plan.actors if self._is_upgraded and actor.kind in STORES else ():
            if spec.kind in (*STORES, SERVER) and spec.name != name:
                self._request(messages.Update(spec))

    def _retire_member(self, planner: Planner, move: Move) -> None:
        """Stop a member, which first transfers its leadership, and remove it from the store."""
        member = move.replica
        if member.host == move.target.pin and member.is_ready:
            return  # An interrupted move has started the new member.
        with contextlib.suppress(ActorError):  # The member may be down already.
            self._request(messages.Restart(member.name, hold_s=self._wait_s))
        # The store admits no member while another is down.
        lost = [
            r.name for r in planner.replicas if r.kind == member.kind and r.host in planner.lost
        ]
        try:
            store_replace.remove_members(planner.cluster, [*dict.fromkeys([member.name, *lost])])
        except LifecycleError:
            # Another member may just have failed, and the quorum then needs this one.
            with contextlib.suppress(ActorError):
                self._request(messages.Release(member.name))
            raise

    def _save(self, planner: Planner, original: list[Machine], plan: compose.Plan) -> None:
        from actors.hosts import ray as ray_host

        cluster = clusters.save(planner.cluster)
        own = ray_host.own_machine(planner.live)
        host_records.remember(self._folder, plan, original, own, planner.live)
        client_files.save_addresses(cluster, plan)
        if kubeconfig.server_of(Path(cluster.path("kubeconfig"))) != plan.url(cluster):
            client_files.save(cluster, plan)
            kubeconfig_exports.refresh(cluster, self._progress)

    def _request(self, request: messages.Request[T]) -> T:
        return control.call(self._folder, request, timeout_s=rolling_restart.RESTART_S)


def _check_target(cluster: ClusterSpec, move: Move) -> None:
    """Raise ActorError, LifecycleError or OSError if a host cannot receive a replica."""
    from actors.hosts import ray as ray_host

    cluster_id = replica.read_term(cluster.folder)[1]
    ray_host.ask(move.target, f"{host_cleanup.__name__}:check_free", cluster.folder, cluster_id)
    if move.replica.kind in (SERVER, "scheduler"):
        component_settings.check_hosts(cluster, [move.target])
