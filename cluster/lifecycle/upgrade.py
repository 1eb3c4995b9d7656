"""`raykube upgrade`: restarts a running cluster on the currently installed version."""

from __future__ import annotations

import contextlib
import importlib.util
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from actors import discovery
from actors.errors import ActorError
from actors.hosts import ray_head
from actors.placement import Machine
from cluster import compose
from cluster.cli.errors import STOPPED, CommandError
from cluster.cli.progress import Progress
from cluster.lifecycle import rolling_restart, start, startup, supervisors
from cluster.lifecycle.directory import clusters, host_records, key_files, state
from cluster.lifecycle.startup import Deadline


def run(name: str, wait: float, quiet: bool) -> None:
    """Restart all components without stopping pods or losing writes. Raises CommandError."""
    cluster, progress, deadline = clusters.load(name), Progress(quiet=quiet), Deadline(wait)
    if state.of(cluster) is not state.State.RUNNING:
        hint = "`raykube start` starts it with the code that is installed now"
        raise CommandError(f"cluster {name} is not running", hint=hint, code=STOPPED)
    check_installation(cluster)
    with progress.step("Replacing the supervisor"), connected(cluster) as hosts:
        replace_supervisor(cluster, hosts, deadline)
    startup.wait_ready(cluster, deadline, progress)
    for actor in rolling_restart.in_order(discovery.read(cluster.folder)):
        with progress.step(f"Restarting {actor}"):
            rolling_restart.restart(cluster, actor, deadline)
    start.refresh_kubeconfig(cluster)  # The API servers may have gained an address.
    progress.say(f"Cluster {name} runs the code that is installed now.")


def check_installation(cluster: compose.ClusterSpec) -> None:
    """Raise CommandError if the cluster runs from a different installation than this command."""
    head, spec = ray_head.load(cluster.folder), importlib.util.find_spec("ray")
    there = ray_head.installation(head) if head is not None else ""
    here = os.path.dirname(spec.origin) if spec is not None and spec.origin else ""
    if there and there != here:
        raise CommandError(
            f"cluster {cluster.name} runs what is installed in {os.path.dirname(there)}, "
            f"but this command is installed in {os.path.dirname(here)}",
            hint="install the new version there, or: `raykube stop`, then `raykube start`",
        )


@dataclass(frozen=True)
class Hosts:
    """The cluster's hosts, and the address of their Ray cluster."""

    ray_address: str
    used: Sequence[Machine]
    own: Machine


@contextlib.contextmanager
def connected(cluster: compose.ClusterSpec) -> Iterator[Hosts]:
    """Connect to a running cluster's Ray. Errors in the `with` block are raised as CommandError."""
    address = Path(cluster.path("ray-address")).read_text(encoding="utf-8")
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
        raise CommandError(str(error), hint=hint) from error


def replace_supervisor(
    cluster: compose.ClusterSpec, hosts: Hosts, deadline: Deadline
) -> compose.Plan:
    """Save the cluster spec, and start a new supervisor that adopts the running actors."""
    from actors.hosts import ray as ray_host

    cluster = clusters.save(startup.located(cluster, hosts.own, hosts.ray_address))
    plan = compose.plan(cluster, hosts.used, key_files.read(cluster, hosts.used))
    startup.save(cluster, plan, hosts.ray_address)
    host_records.remember(cluster.folder, plan, hosts.used, hosts.own)
    ray_host.relieve(supervisors.prepare(cluster, plan), hosts.own.pin, deadline.left_s())
    return plan
