"""`raykube upgrade`: restarts a running cluster on the code that is installed now."""

from __future__ import annotations

import importlib.util
import os
from pathlib import Path

from actors import discovery
from actors.errors import ActorError
from actors.hosts import ray_head
from cluster import compose
from cluster.cli import (
    clusters,
    key_files,
    machines,
    restarting,
    start,
    starting,
    state,
    supervisors,
)
from cluster.cli.errors import STOPPED, CommandError
from cluster.cli.progress import Progress
from cluster.cli.starting import Deadline


def run(name: str, wait: float, quiet: bool) -> None:
    """Pods run on, and nothing that was written is lost. Raises CommandError."""
    cluster, progress, deadline = clusters.load(name), Progress(quiet=quiet), Deadline(wait)
    if state.of(cluster) is not state.State.RUNNING:
        hint = "`raykube start` starts it with the code that is installed now"
        raise CommandError(f"cluster {name} does not run", hint=hint, code=STOPPED)
    _check_installation(cluster)
    with progress.step("Replacing the supervisor"):
        _replace_supervisor(cluster, deadline)
    starting.wait_ready(cluster, deadline, progress)
    for actor in restarting.in_order(discovery.read(cluster.folder)):
        with progress.step(f"Restarting {actor}"):
            restarting.restart(cluster, actor, deadline)
    start.refresh_kubeconfig(cluster)  # API servers may have an address now that they had not
    progress.say(f"Cluster {name} runs the code that is installed now.")


def _check_installation(cluster: compose.ClusterSpec) -> None:
    """Raises CommandError if the cluster's processes would not find the code of this command."""
    head, spec = ray_head.load(cluster.folder), importlib.util.find_spec("ray")
    there = ray_head.installation(head) if head is not None else ""
    here = os.path.dirname(spec.origin) if spec is not None and spec.origin else ""
    if there and there != here:
        raise CommandError(
            f"cluster {cluster.name} runs what is installed in {os.path.dirname(there)}, "
            f"and this command is of {os.path.dirname(here)}",
            hint="install the new version there, or: `raykube stop`, then `raykube start`",
        )


def _replace_supervisor(cluster: compose.ClusterSpec, deadline: Deadline) -> None:
    address = Path(cluster.path("ray-address")).read_text(encoding="utf-8")
    private = not starting.ray_address_of(cluster)
    if private:  # before Ray is imported, which reads it once
        os.environ.update(ray_head.client_environment(cluster.folder))
    from actors.hosts import ray as ray_host

    try:
        ray_host.connect(address, cluster.name, address.rpartition(":")[0] if private else None)
        try:
            live = ray_host.machines()
            own = ray_host.own_machine(live)
            used = machines.return_to(machines.recall(cluster.folder), live)
            cluster = clusters.save(starting.located(cluster, own, address))
            plan = compose.plan(cluster, used, key_files.read(cluster, used))
            starting.save(cluster, plan, address)
            machines.remember(cluster.folder, plan, used, own)
            ray_host.relieve(supervisors.prepare(cluster, plan), own.pin, deadline.left_s())
        finally:
            ray_host.disconnect()
    except ActorError as error:
        hint = "if Ray itself was upgraded: `raykube stop`, then `raykube start`"
        raise CommandError(str(error), hint=hint) from error
