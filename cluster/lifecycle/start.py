"""Starts a cluster again after a stop, a reboot or an interrupted start."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any
from urllib.request import getproxies_environment

from actors import control, overrides, state_files
from actors.errors import ActorError
from actors.hosts import ray_head
from actors.state_files import DamagedFile
from cluster.compose import ClusterSpec
from cluster.lifecycle import component_settings, intents, shutdown, startup, upgrade
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import (
    added_actors,
    certificate_files,
    clusters,
    kubeconfig_exports,
    lost_data,
    spec_file,
    state,
    store_marks,
    user_kubeconfig,
)
from cluster.lifecycle.errors import InvalidRequest, KeyLost, LifecycleError, NotReady, StoreLost
from cluster.lifecycle.hosts import host_ports, pod_networks, reexec
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.setup import Setup, apply
from cluster.rootless import namespaces

FIXED = (
    "members", "runtime", "pod_networks", "max_nodes", "each_machine", "cluster_cidr",
    "service_cluster_ip_range", "api_port", "aux_store", "translated_network", "node_namespaces",
    "cluster_domain",
)  # fmt: skip
"""Fields that cannot change after the cluster is created."""
_BEGINNINGS = (Operation.CREATE, Operation.START)
_ENDINGS = (Operation.STOP, Operation.DELETE)
_POD_RECORDS = ("nodes/*/pods/*/mounted/*.json", "nodes/*/pods/*/containers/*/*/spec.json")


@dataclass(frozen=True)
class Started:
    cluster: ClusterSpec
    kubeconfig: Path | None
    """The user's kubeconfig, or None for kubectl's default file."""


def start(name: str, wait_s: float, progress: Progress, *, ray_address: str = "") -> Started | None:
    """Start the cluster with its saved settings. Return None if it is running already."""
    cluster = clusters.load(name)
    if can_start(cluster) and not intents.is_active(cluster.folder, Operation.CREATE):
        # Without these variables, as under systemd, the saved proxies stay in effect.
        if {"http", "https"} & set(proxies := getproxies_environment()):
            cluster = replace(cluster, proxies=proxies)
        return _start(cluster, ray_address, Setup(), pod_networks.Fallbacks(), wait_s, progress)
    is_starting = any(intents.find(cluster.folder, each) for each in _BEGINNINGS)
    if state.lost_its_supervisor(cluster) or (wait_s and is_starting):
        with intents.exclusive(cluster.folder, progress):
            upgrade.ensure_supervisor(clusters.load(name), Deadline(wait_s), progress)
    progress.say(f"Cluster {name} is running already.")
    if wait_s > 0:
        startup.wait_ready(cluster, Deadline(wait_s), progress)
    return None


def start_changed(
    name: str,
    changes: Mapping[str, Any],
    wait_s: float,
    progress: Progress,
    *,
    ray_address: str,
    setup: Setup,
    fallbacks: pod_networks.Fallbacks,
    restore: str | None = None,
) -> Started:
    """Start a stopped cluster with new values for fields of its spec.

    `restore` is accepted only in order to finish an interrupted start from that backup.
    """
    former = clusters.load(name)
    pending = intents.find(former.folder, Operation.START)
    if restore and not (pending and pending.details["restore"] == restore):
        hint = "start from the backup under another --name"
        raise InvalidRequest(f"cluster {name} exists, with a store of its own", hint=hint)
    if not can_start(former):
        raise clusters.exists_error(name)
    cluster = changed(former, changes)
    for operation in (Operation.ADD_NODES, Operation.REMOVE_NODES):
        if cluster.nodes != former.nodes and (change := intents.find(former.folder, operation)):
            raise change.refusal(name)
    return _start(cluster, ray_address, setup, fallbacks, wait_s, progress)


def can_start(cluster: ClusterSpec) -> bool:
    """Return whether the cluster is stopped, or its start or stop was interrupted."""
    if state.of(cluster) is state.State.STOPPED:
        return True
    pending = {each.operation for each in intents.unfinished(cluster.folder)}
    pending &= {*_BEGINNINGS, *_ENDINGS}
    return bool(pending) and not any(intents.is_active(cluster.folder, each) for each in pending)


def changed(cluster: ClusterSpec, wanted: Mapping[str, Any]) -> ClusterSpec:
    """Apply changed options to the spec. Raises LifecycleError if a change would lose state."""
    for field in FIXED:
        if wanted.get(field, getattr(cluster, field)) != getattr(cluster, field):
            raise _refusal(cluster, field, wanted[field])
    if wanted.get("nodes", cluster.nodes) < cluster.nodes:
        raise _refusal(cluster, "nodes", wanted["nodes"])
    return replace(cluster, **wanted)


def _refusal(cluster: ClusterSpec, field: str, value: Any) -> LifecycleError:
    text = f"cluster {cluster.name} was created with {field}={getattr(cluster, field)}, not {value}"
    if field == "each_machine":
        text = f"cluster {cluster.name} was created with{'out' * value} --nodes auto"
    hint = (
        f"`raykube start --name {cluster.name}` starts it as is; another --name creates a new one"
    )
    if field == "nodes":
        hint = f"`raykube start --name {cluster.name}`, then `raykube nodes remove NODE`"
    return InvalidRequest(text, hint=hint)


def _start(
    cluster: ClusterSpec,
    ray_address: str,
    setup: Setup,
    fallbacks: pod_networks.Fallbacks,
    wait_s: float,
    progress: Progress,
) -> Started:
    directory, deadline = cluster.folder, Deadline(wait_s)
    if (incomplete := intents.incomplete_data(directory)) and not intents.is_active(
        directory, Operation.CREATE
    ):
        raise incomplete.refusal(cluster.name)
    recovery = intents.find(directory, Operation.RECOVER)
    if recovery and not intents.is_active(directory, Operation.RECOVER):
        raise recovery.refusal(cluster.name)
    component_settings.check(cluster)
    certificate_files.check_clock(cluster)
    clusters.reserve(cluster)
    earlier = pending.details if (pending := intents.find(directory, Operation.START)) else {}
    setup = setup.over(Setup.from_dict(earlier.get("setup", {})))
    _finish_stop(cluster, progress)
    if not (is_launched := control.is_served(directory)):
        _prepare_host(cluster)
    try:
        with (
            intents.exclusive(directory, progress),
            recorded(cluster, setup, earlier.get("restore")),
        ):
            if not is_launched:
                cluster = _launch(cluster, ray_address, fallbacks, deadline, progress)
            return finish(cluster, setup, deadline, progress)
    except (StoreLost, KeyLost, DamagedFile):
        if not control.is_served(directory) and (head := ray_head.load(directory)) is not None:
            ray_head.end(head)  # No component has started, so the cluster stays stopped.
        raise
    except ActorError as error:
        raise deadline.failure(error, "nothing is lost: `raykube start` tries again") from error
    finally:
        clusters.release(cluster.network)


def _finish_stop(cluster: ClusterSpec, progress: Progress) -> None:
    """Stop what an interrupted stop, or an interrupted start with other settings, left running."""
    former = clusters.load(cluster.name)
    was_ending = any(intents.find(cluster.folder, each) for each in _ENDINGS)
    has_changed = replace(cluster, proxies=former.proxies) != former
    if (was_ending or has_changed) and state.of(former) is not state.State.STOPPED:
        with progress.step("Stopping the remaining components"):
            shutdown.stop(former, progress, force=True)
    intents.discard(cluster.folder, *_ENDINGS)


def _prepare_host(cluster: ClusterSpec) -> None:
    """Check the cluster's addresses and ports. Raises LifecycleError or NamespacesRequired."""
    if (head := ray_head.find(cluster.folder)) is not None:
        ray_head.end(head)  # Stop its remaining processes.
    clusters.check_addresses(cluster)
    host_ports.check(host_ports.with_registry(cluster.port_mappings, cluster.local_registry))
    is_whole = cluster.pod_networks and not (cluster.node_namespaces or cluster.home)
    if is_whole and reexec.is_for_this_user():
        addresses = cluster.network, cluster.api_port
        raise reexec.NamespacesRequired(cluster.name, addresses, _namespaces(cluster.folder))


def _launch(
    cluster: ClusterSpec,
    ray_address: str,
    fallbacks: pod_networks.Fallbacks,
    deadline: Deadline,
    progress: Progress,
) -> ClusterSpec:
    clusters.make_subdirectories(cluster)
    store_marks.restore(cluster.folder)
    overrides.read(cluster.folder)  # The supervisor could not report that this file is damaged.
    for loss in lost_data.on_this_host(cluster):
        progress.warn(loss)
    relocate_pod_records(cluster)
    is_inside = namespaces.INSIDE in os.environ
    cluster = added_actors.without_removed_nodes(cluster)
    cluster = clusters.save(replace(added_actors.with_fleets(cluster), in_namespaces=is_inside))
    ray_address = ray_address or startup.ray_address_of(cluster)
    return startup.start(cluster, ray_address, None, deadline, progress, fallbacks=fallbacks)


@contextlib.contextmanager
def recorded(cluster: ClusterSpec, setup: Setup, restore: str | None) -> Iterator[None]:
    """Record a start until the block completes."""
    intent = Intent(Operation.START, "start", {"setup": asdict(setup), "restore": restore})
    with intents.running(cluster.folder, intent):
        yield


def finish(cluster: ClusterSpec, setup: Setup, deadline: Deadline, progress: Progress) -> Started:
    """Run the steps that follow the supervisor's start. This is idempotent."""
    reexec.connect_to_host(cluster)
    path = kubeconfig_exports.export_at_start(cluster, setup.kubeconfig, progress)
    if setup.needs_api:
        startup.wait_ready(cluster, deadline, progress)
        apply(cluster, setup, deadline, progress)
    elif deadline.wait_s > 0:
        try:
            startup.wait_ready(cluster, deadline, progress)
        except NotReady:
            # The supervisor does the rest.
            intents.discard(cluster.folder, Operation.START, Operation.RECOVER)
            raise
    return Started(cluster, None if path == user_kubeconfig.default_path() else path)


def _namespaces(directory: str) -> namespaces.Namespaces:
    try:
        return namespaces.make(directory)
    except namespaces.NoNamespaces as error:
        raise LifecycleError(
            str(error), hint="the cluster was created in namespaces and needs them"
        ) from None


def relocate_pod_records(cluster: ClusterSpec) -> None:
    """Rewrite the paths in pod records to point to the current cluster directory."""
    former = spec_file.saved_folder(Path(cluster.folder))
    if former == cluster.folder:
        return
    for pattern in _POD_RECORDS:
        for path in Path(cluster.folder).glob(pattern):
            if record := state_files.read_disposable_json(path, dict):
                state_files.write_disposable_json(path, _moved(record, former, cluster.folder))


def _moved(value: object, former: str, now: str) -> object:
    if isinstance(value, dict):
        return {key: _moved(each, former, now) for key, each in value.items()}
    if isinstance(value, list):
        return [_moved(each, former, now) for each in value]
    is_below = isinstance(value, str) and (value + "/").startswith(former + "/")
    return now + str(value)[len(former) :] if is_below else value
