"""Starts a cluster from its directory, for `up` and `start`."""

from __future__ import annotations

import importlib
import os
import threading
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from actors import discovery
from actors.group import KEPT
from actors.hosts import ray_head, ray_lean
from actors.placement import Machine
from actors.supervision import Phase
from cluster import compose
from cluster.cli.errors import EXISTS, NOT_READY, CommandError
from cluster.cli.inspection import status_warnings
from cluster.cli.progress import Progress
from cluster.kubelet.cgroups import detection
from cluster.lifecycle import supervisors
from cluster.lifecycle.directory import (
    added_actors,
    client_files,
    clusters,
    host_records,
    key_files,
    kubeconfig,
)
from cluster.lifecycle.hosts import pod_networks, reexec, shared_home, shared_hosts
from cluster.rootless import namespaces

_LONGER = "try again with a longer --wait, or with --retain to see what runs"
LONGEST_S = 600.0
"""Timeout with `--wait 0` for the steps that the command cannot skip."""


class Deadline:
    """The `--wait` timeout, which all startup phases share.

    With a timeout of 0, the command waits only for steps that it cannot skip.
    """

    def __init__(self, wait_s: float) -> None:
        self.wait_s = wait_s
        self._ends_s = time.monotonic() + (wait_s or LONGEST_S)

    def left_s(self) -> float:
        return max(0.0, self._ends_s - time.monotonic())

    def failure(self, error: Exception, hint: str) -> CommandError:
        """Return the error to show for a phase that failed with `error`."""
        if self.left_s() > 0:
            return CommandError(str(error), hint=hint)
        text = f"not ready after {self.wait_s:.0f} s: {error}"
        return CommandError(text, hint=f"{_LONGER}; {hint}" if hint else _LONGER, code=NOT_READY)


def start(
    cluster: compose.ClusterSpec,
    ray_address: str,
    restore: str | None,
    deadline: Deadline,
    progress: Progress,
    *,
    fallbacks: pod_networks.Fallbacks,
) -> compose.ClusterSpec:
    """Start the cluster and return its updated spec. Raises HostUnavailable or CommandError."""
    namespaces.record(cluster.folder, os.environ)
    private = not ray_address
    if private:
        with progress.step("Starting Ray"):
            ray_address = _start_head(cluster, deadline).address
    with progress.step("Starting the supervisor"):
        node_address = ray_address.rpartition(":")[0] if private else None
        from actors.hosts import ray as ray_host

        ray_host.connect(ray_address, cluster.name, node_address)
        if private:
            ray_lean.block_unused_imports()
        try:
            with supervisors.starting_alone(cluster):
                return _launch(
                    cluster, ray_address, restore, deadline, progress, fallbacks=fallbacks
                )
        finally:
            ray_lean.allow_unused_imports()
            ray_host.disconnect()


def _start_head(cluster: compose.ClusterSpec, deadline: Deadline) -> ray_head.RayHead:
    """Start the private Ray head, and import Ray concurrently because that takes half a second.

    Ray reads its environment variables only once, on import, so they must be set first. Otherwise
    the head would reject this process as unauthenticated.
    """
    os.environ.update(ray_head.client_environment(cluster.folder))
    threading.Thread(target=importlib.import_module, args=("ray",), daemon=True).start()
    return ray_head.start(
        cluster.folder, cluster.ray_address, preload=compose.MODULES, timeout_s=deadline.left_s()
    )


def _launch(
    cluster: compose.ClusterSpec,
    address: str,
    restore: str | None,
    deadline: Deadline,
    progress: Progress,
    *,
    fallbacks: pod_networks.Fallbacks,
) -> compose.ClusterSpec:
    """Launch the cluster on the Ray cluster that this process is connected to."""
    from actors.hosts import ray as ray_host

    if ray_host.is_running(cluster.name):
        raise CommandError(
            f"the Ray cluster at {address} already runs a raykube cluster named {cluster.name}",
            hint="choose another --name",
            code=EXISTS,
        )
    live = ray_host.machines()
    own = ray_host.own_machine(live)  # The host of the cluster directory.
    cluster, used = shared_home.hosts_for_start(cluster, live, progress)
    there = [machine for machine in used if not machine.away]
    is_new = not _has_started(cluster)
    hosts = pod_networks.probe(cluster, there, is_private=address == cluster.ray_address)
    cluster = pod_networks.settled(cluster, hosts, fallbacks, is_new=is_new)
    if is_new:
        cluster = shared_hosts.new(cluster, used, own)
    cluster = shared_hosts.with_ports(cluster, used, is_new=is_new)
    cluster = clusters.save(located(cluster, own, address))
    plan = compose.plan(cluster, used, _keys(cluster, restore, there))
    host_records.check(plan)
    save(cluster, plan, address)
    added_actors.renew(cluster, plan)
    host_records.remember(cluster.folder, plan, used, own)
    if restore:
        from cluster.lifecycle.store import store_backup

        store_backup.restore_cluster(cluster, plan, own, restore)
    ray_host.launch(supervisors.prepare(cluster, plan), own.pin, deadline.left_s())
    reexec.connect_to_host(cluster)
    return cluster


def located(cluster: compose.ClusterSpec, own: Machine, address: str) -> compose.ClusterSpec:
    """Record the Ray head's address, and return the spec with this host as the supervisor's
    host.

    A cluster that has its own private Ray head is returned unchanged.
    """
    from actors.hosts import ray_cluster

    if address == cluster.ray_address:
        return cluster
    status_warnings.note_head(cluster, ray_cluster.head_address())
    return replace(cluster, home=own.pin)


def _keys(
    cluster: compose.ClusterSpec, restore: str | None, used: Sequence[Machine]
) -> compose.Keys:
    """Return the cluster's keys. A new cluster uses the keys of its backup, or generates keys."""
    if _has_started(cluster):
        return key_files.read(cluster, used)
    return compose.new_keys(cluster.name, _keys_of(restore))


def _has_started(cluster: compose.ClusterSpec) -> bool:
    """Return whether the cluster has ever been started, in which case keys and store data may
    exist.
    """
    return Path(cluster.path("store-members")).exists()


def _keys_of(restore: str | None) -> bytes:
    """Return the Secret encryption keys saved next to a backup, if any."""
    if not restore:
        return b""
    from cluster.lifecycle.store import store_backup

    path = Path(store_backup.keys_of(restore))
    return path.read_bytes() if path.exists() else b""


def save(cluster: compose.ClusterSpec, plan: compose.Plan, ray_address: str) -> None:
    """Save the files that the next start needs, and that other commands use without Ray."""
    for renewed in Path(cluster.path("pki")).glob(f"*{KEPT}"):
        renewed.unlink()  # The plan has newer certificates.
    key_files.write(cluster, plan.keys)
    client_files.save(cluster, plan)
    Path(cluster.path("ray-address")).write_text(ray_address, encoding="utf-8")
    Path(cluster.path("actors")).write_text(
        "\n".join(actor.name for actor in plan.actors), encoding="utf-8"
    )


def ray_address_of(cluster: compose.ClusterSpec) -> str:
    """Return the address of the external Ray cluster last used, or "" for a private one."""
    path = Path(cluster.path("ray-address"))
    address = path.read_text(encoding="utf-8") if path.exists() else ""
    return "" if address == cluster.ray_address else address


def wait_ready(cluster: compose.ClusterSpec, deadline: Deadline, progress: Progress) -> None:
    """Wait until all components are ready. Raises CommandError naming those that are not."""
    expected = Path(cluster.path("actors")).read_text(encoding="utf-8").split("\n")
    expected += supervisors.standby_names(cluster)
    with progress.step(f"Waiting until {len(expected)} components are ready"):
        while missing := unready(cluster.folder, expected):
            if deadline.left_s() == 0:
                raise CommandError(
                    f"not ready after {deadline.wait_s:.0f} s:\n" + "\n".join(missing),
                    hint="try again with a longer --wait, or with --retain: "
                    "then see `raykube logs COMPONENT`",
                    code=NOT_READY,
                )
            progress.detail(f"{len(expected) - len(missing)} of {len(expected)}")
            time.sleep(0.05)


def unready(folder: str, expected: list[str]) -> list[str]:
    """Return a line for each component that is not ready, with the status that it reports.

    Components on unavailable hosts are skipped.
    """
    picture = discovery.read(folder)
    lines = []
    for name in expected:
        entry = picture.get(name, {})
        if not entry.get("ready") and entry.get("phase") != Phase.AWAY:
            said = entry.get("detail") or entry.get("last_error") or entry.get("phase", "unknown")
            lines.append(f"  {name}: {said}")
    return lines


def cgroup_remedy(cluster: compose.ClusterSpec) -> str:
    """Return what to do if the nodes that have started on this host have no cgroups, or ""."""
    nodes = [str(path.parent) for path in Path(cluster.path("nodes")).glob("*/pods")]
    if cluster.runtime != "process" or not nodes or any(map(detection.recorded, nodes)):
        return ""
    if os.geteuid() == 0 and not cluster.in_namespaces:
        return "make /sys/fs/cgroup writable, then `raykube stop` and `raykube start`"
    if ray_address_of(cluster):
        return "start Ray in a delegated cgroup: `systemd-run --user --scope ray start ...`"
    return "`raykube stop`, then `systemd-run --user --scope raykube start`"


def greet(cluster: compose.ClusterSpec, target: Path | None, progress: Progress) -> None:
    pod_networks.warn(cluster)
    if remedy := cgroup_remedy(cluster):
        progress.say(f"warning: pods have no CPU and memory limits\n  remedy: {remedy}")
    progress.say(f"Cluster {cluster.name} is up after {progress.elapsed_s:.1f} s. Next:")
    option = f" --kubeconfig {target}" if target else ""
    context = "" if target else f" --context {kubeconfig.context_name(cluster.name)}"
    progress.say(f"  kubectl{option}{context} get nodes")
    if cluster.local_registry:
        progress.say(f"  docker push localhost:{cluster.local_registry}/IMAGE")
    if cluster.etcd:
        progress.say(f"  . {cluster.path('etcd.env')} && etcdctl member list")
