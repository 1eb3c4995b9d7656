"""Restarts a running cluster on the currently installed version."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from actors import control
from actors.control import messages
from actors.errors import ActorError
from actors.hosts import ray_head
from actors.placement import Machine
from actors.supervision import Phase
from cluster import compose
from cluster.lifecycle import installation, intents, rolling_restart, startup, supervisors
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import (
    added_actors,
    certificate_files,
    clusters,
    host_records,
    key_files,
    kubeconfig_exports,
    state,
)
from cluster.lifecycle.errors import LifecycleError, NotReady
from cluster.lifecycle.hosts import initial_placement
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.rootless import namespaces, uplink


def upgrade(name: str, wait_s: float, progress: Progress) -> None:
    """Replace the cluster's processes without stopping pods or losing writes."""
    with intents.exclusive(clusters.load(name).folder, progress):
        cluster, deadline = clusters.load(name), Deadline(wait_s)
        state.require_running(
            cluster, "`raykube start` starts it with the code that is installed now"
        )
        installation.check_same_environment(cluster)
        pending = intents.find(cluster.folder, Operation.UPGRADE)
        expired = bool(
            pending and pending.details["expired"]
        ) or certificate_files.store_has_expired(cluster)
        with intents.running(
            cluster.folder, Intent(Operation.UPGRADE, "upgrade", {"expired": expired})
        ):
            with progress.step("Replacing the supervisor"), connected(cluster) as hosts:
                replace_supervisor(cluster, hosts, deadline)
            if not expired:
                startup.wait_ready(cluster, deadline, progress)
            with supervisors.reporting_errors(name):
                picture = control.call(cluster.folder, messages.GetStates())
                _reload_uplinks(cluster, picture, progress)
            try:
                rolling_restart.restart_all(cluster, picture, deadline, progress, together=expired)
            except NotReady as error:
                again = "upgrade again with a longer --wait, which must cover all restarts"
                raise NotReady(str(error), hint=f"{again}, or {error.hint}") from None
            if (head := ray_head.load(cluster.folder)) is not None:
                ray_head.end_idle_zygotes(head)
            kubeconfig_exports.refresh(cluster, progress)  # The address may have changed.
            installation.record(cluster)
            intents.discard(cluster.folder, Operation.RENEW)


def _reload_uplinks(
    cluster: compose.ClusterSpec, picture: Mapping[str, Any], progress: Progress
) -> None:
    if cluster.in_namespaces and (own := namespaces.read(Path(cluster.folder))):
        if not own.secret:
            text = "the process that connects the cluster to this host is too old to be replaced"
            progress.warn(f"{text}: run `raykube stop`, then `raykube start`")
            return
        with progress.step("Restarting the uplink"):
            uplink.reload_in(cluster.folder)
    for name, entry in picture.items():
        if cluster.node_namespaces and entry["kind"] == "node" and entry["phase"] != Phase.AWAY:
            function = f"{uplink.__name__}:reload_in"
            request = messages.CallOnHost(name, function, [cluster.node_folder(name)])
            with progress.step(f"Restarting the uplink of {name}"):
                control.call(cluster.folder, request, timeout_s=120)


def ensure_supervisor(cluster: compose.ClusterSpec, deadline: Deadline, progress: Progress) -> None:
    """Finish an interrupted replacement of the supervisor, if there is one."""
    if state.lost_its_supervisor(cluster):
        with progress.step("Starting the supervisor"), connected(cluster) as hosts:
            replace_supervisor(cluster, hosts, deadline)


@dataclass(frozen=True)
class Hosts:
    """The cluster's hosts, and the address of their Ray cluster."""

    ray_address: str
    used: Sequence[Machine]
    own: Machine


@contextlib.contextmanager
def connected(cluster: compose.ClusterSpec) -> Iterator[Hosts]:
    """Connect to a running cluster's Ray. Raises LifecycleError."""
    address = startup.ray_address_of(cluster) or cluster.ray_address
    private = not startup.ray_address_of(cluster)
    if private:  # Ray reads its environment once, when it is imported.
        os.environ.update(ray_head.client_environment(cluster.folder))
    from actors.hosts import ray as ray_host

    try:
        ray_host.connect(address, cluster.name, address.rpartition(":")[0] if private else None)
        try:
            live = ray_host.machines()
            used = host_records.return_to(host_records.recall(cluster.folder), live)
            yield Hosts(address, used, ray_host.own_machine(live))
        finally:
            ray_host.disconnect()
    except ActorError as error:
        hint = "if Ray itself was upgraded: `raykube stop`, then `raykube start`"
        raise LifecycleError(str(error), hint=hint) from error


def replace_supervisor(
    cluster: compose.ClusterSpec, hosts: Hosts, deadline: Deadline
) -> compose.Plan:
    """Save the cluster spec, and start a new supervisor that adopts the running actors."""
    from actors.hosts import ray as ray_host
    from cluster.lifecycle.store.store_directories import Directories, adopt_ids

    live = ray_host.machines()
    cluster = initial_placement.for_ray_cluster(cluster, live, is_new=False)
    cluster = added_actors.without_removed_nodes(cluster)
    cluster = adopt_ids(cluster, Directories.in_ray(cluster, hosts.used))
    cluster = clusters.save(startup.located(cluster, hosts.own, hosts.ray_address))
    plan = compose.plan(cluster, hosts.used, key_files.read(cluster, hosts.used))
    startup.save(cluster, plan, hosts.ray_address)
    host_records.remember(cluster.folder, plan, hosts.used, hosts.own, live)
    added_actors.follow_addresses(cluster)
    with intents.running(cluster.folder, Intent(Operation.REPLACE_SUPERVISOR, "start")):
        ray_host.relieve(supervisors.prepare(cluster, plan), hosts.own.pin, deadline.left_s())
    return plan
