"""`raykube start`: starts a cluster again after a stop or a reboot."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.request import getproxies_environment

from actors import added, files
from actors.errors import ActorError
from actors.hosts import ray_head
from cluster.cli.creation.up_options import UpOptions
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.compose import ClusterSpec
from cluster.lifecycle import startup
from cluster.lifecycle.directory import client_files, clusters, kubeconfig, spec_file, state
from cluster.lifecycle.hosts import host_ports, host_selection, pod_networks, reexec
from cluster.lifecycle.startup import Deadline
from cluster.rootless import namespaces

FIXED = (
    "members", "runtime", "pod_networks", "max_nodes", "each_machine", "cluster_cidr",
    "service_cluster_ip_range", "api_port", "aux_store", "translated_network", "node_namespaces",
)  # fmt: skip
"""Fields that cannot change after the cluster is created."""
_FIELDS = {
    "backup_every": "backup_every_s",
    "kubelet_config": "kubelet",
    "machine_grace_period": "machine_grace_period_s",
    "node_network": "node_namespaces",
    "pod_network": "pod_networks",
    "scheduler_config": "scheduler_configuration",
}
"""Maps option names to field names where they differ."""
_POD_RECORDS = ("nodes/*/pods/*/mounted/*.json", "nodes/*/pods/*/containers/*/*/spec.json")


def run(name: str, wait: float, ray_address: str, quiet: bool) -> None:
    """Start the cluster unless it is already running. Raises CommandError."""
    if (
        code := host_selection.route(name, ray_address, host_selection.HostRequirement.START, {})
    ) is not None:
        sys.exit(code)
    cluster, progress = clusters.load(name), Progress(quiet=quiet)
    if state.of(cluster) is state.State.STOPPED:
        # Without these variables, as under systemd, the saved proxies stay in effect.
        if {"http", "https"} & set(proxies := getproxies_environment()):
            cluster = replace(cluster, proxies=proxies)
        _start(cluster, ray_address, Deadline(wait), progress, pod_networks.Fallbacks())
        return
    progress.say(f"Cluster {name} is running already.")
    if wait > 0:
        startup.wait_ready(cluster, Deadline(wait), progress)


def again(options: UpOptions, settings: Mapping[str, Any]) -> None:
    """Restart a stopped cluster for `raykube up`, applying the options that the user has given."""
    if options.restore:
        raise CommandError(
            f"cluster {options.name} exists, with a store of its own",
            hint="start from the backup under another --name",
            code=USAGE,
        )
    cluster = requested(options, settings)
    fallbacks = pod_networks.Fallbacks(proxy_mode=options.proxy_mode == pod_networks.AUTO)
    if options.kubeconfig:
        client_files.recorded(cluster).write_text(str(Path(options.kubeconfig).absolute()))
    _start(
        cluster,
        options.ray_address,
        Deadline(options.wait),
        Progress(quiet=options.quiet),
        fallbacks,
    )


def requested(options: UpOptions, settings: Mapping[str, Any]) -> ClusterSpec:
    """Return a stopped cluster's spec with the given options applied. Raises CommandError."""
    fields = {_FIELDS.get(option, option) for option in (*options.given, "proxies")} & set(settings)
    if "pod_networks" in fields:
        fields |= {"translated_network"} & set(settings)
    if "nodes" in fields:
        fields = fields - {"nodes"} if settings["each_machine"] else fields
        fields.add("each_machine")
    return changed(clusters.load(options.name), {field: settings[field] for field in fields})


def changed(cluster: ClusterSpec, wanted: Mapping[str, Any]) -> ClusterSpec:
    """Apply changed options to the spec. Raises CommandError if a change would lose state."""
    for field in FIXED:
        if wanted.get(field, getattr(cluster, field)) != getattr(cluster, field):
            raise _refusal(cluster, field, wanted[field])
    if wanted.get("nodes", cluster.nodes) < cluster.nodes:
        raise _refusal(cluster, "nodes", wanted["nodes"])
    return replace(cluster, **wanted)


def _refusal(cluster: ClusterSpec, field: str, value: Any) -> CommandError:
    text = f"cluster {cluster.name} was created with {field}={getattr(cluster, field)}, not {value}"
    if field == "each_machine":
        text = f"cluster {cluster.name} was created with{'out' * value} --nodes auto"
    hint = (
        f"`raykube start --name {cluster.name}` starts it as is; another --name creates a new one"
    )
    if field == "nodes":
        hint = f"`raykube start --name {cluster.name}`, then `raykube nodes remove NODE`"
    return CommandError(text, hint=hint, code=USAGE)


def _start(
    cluster: ClusterSpec,
    ray_address: str,
    deadline: Deadline,
    progress: Progress,
    fallbacks: pod_networks.Fallbacks,
) -> None:
    """Start a stopped cluster. A failure leaves its directory unchanged. Raises CommandError."""
    clusters.reserve(cluster)
    if (head := ray_head.load(cluster.folder)) is not None:
        ray_head.end(head)  # Stop its remaining processes.
    clusters.check_addresses(cluster)
    host_ports.check(host_ports.with_registry(cluster.port_mappings, cluster.local_registry))
    is_whole = cluster.pod_networks and not (cluster.node_namespaces or cluster.home)
    if is_whole and reexec.is_for_this_user():
        sys.exit(reexec.begin(cluster.name, (cluster.network, cluster.api_port), _namespaces()))
    relocate_pod_records(cluster)
    is_inside = namespaces.INSIDE in os.environ
    cluster = clusters.save(replace(with_added_fleets(cluster), in_namespaces=is_inside))
    ray_address = ray_address or startup.ray_address_of(cluster)
    try:
        cluster = startup.start(cluster, ray_address, None, deadline, progress, fallbacks=fallbacks)
    except ActorError as error:
        raise deadline.failure(error, "nothing is lost: `raykube start` tries again") from error
    target = refresh_kubeconfig(cluster)
    if deadline.wait_s > 0:
        startup.wait_ready(cluster, deadline, progress)
    startup.greet(cluster, target, progress)


def _namespaces() -> namespaces.Namespaces:
    try:
        return namespaces.make()
    except namespaces.NoNamespaces as error:
        raise CommandError(
            str(error), hint="the cluster was created in namespaces and needs them"
        ) from None


def with_added_fleets(cluster: ClusterSpec) -> ClusterSpec:
    """Return the cluster spec with its fleet count raised to include fleets added at runtime.

    A fleet is an actor that runs many simulated nodes.
    """
    fleets = [spec for spec in added.read(cluster.folder) if spec.kind == "fleet"]
    return replace(cluster, fleets=max(cluster.fleets, len(fleets)))


def refresh_kubeconfig(cluster: ClusterSpec) -> Path | None:
    """Merge the cluster's new certificates into the user's kubeconfig file.

    Returns the file's path, or None if it is the default kubeconfig.
    """
    noted = client_files.recorded(cluster)
    path = Path(noted.read_text()) if noted.exists() else kubeconfig.default_path()
    config = kubeconfig.read(Path(cluster.path("kubeconfig")))
    kubeconfig.merge(path, config)
    return None if path == kubeconfig.default_path().absolute() else path


def relocate_pod_records(cluster: ClusterSpec) -> None:
    """Rewrite the paths in pod records to point to the current cluster directory."""
    former = spec_file.saved_folder(Path(cluster.folder))
    if former == cluster.folder:
        return
    for pattern in _POD_RECORDS:
        for path in Path(cluster.folder).glob(pattern):
            record = json.loads(path.read_text())
            files.replace_json(path, _moved(record, former, cluster.folder))


def _moved(value: object, former: str, now: str) -> object:
    if isinstance(value, dict):
        return {key: _moved(each, former, now) for key, each in value.items()}
    if isinstance(value, list):
        return [_moved(each, former, now) for each in value]
    is_below = isinstance(value, str) and (value + "/").startswith(former + "/")
    return now + str(value)[len(former) :] if is_below else value
