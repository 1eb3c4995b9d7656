"""`raykube up`: creates a cluster, or starts a stopped one."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any
from urllib.request import getproxies_environment

from actors.errors import ActorError
from cluster import compose
from cluster.cli.creation import cloud, settings_files
from cluster.cli.creation.up_options import UpOptions
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.options import AUTO
from cluster.cli.progress import Progress
from cluster.lifecycle import start, startup
from cluster.lifecycle.directory import client_files, clusters, kubeconfig, state
from cluster.lifecycle.hosts import host_ports, host_selection, pod_networks, ranges, reexec
from cluster.lifecycle.startup import Deadline
from cluster.rootless import namespaces
from cluster.rootless.capabilities import OWN, TRANSLATED
from cluster.rootless.namespaces import Namespaces, NoNamespaces

CORES_PER_API_SERVER, API_SERVERS_MAX = 4, 4
"""For `--api-servers auto`."""


def run(options: UpOptions) -> None:
    """Start the cluster. A new cluster that fails to start is removed. Raises CommandError."""
    name = options.name
    if state.exists_stopped(name):
        _start_again(options)
        return
    if name in clusters.names():
        raise clusters.exists_error(name)
    kubeconfig.check(Path(options.kubeconfig or kubeconfig.default_path()))
    _check_node_options(options, [f"node-{index}" for index in range(cloud.nodes(options)[0])])
    host_ports.check(host_ports.with_registry(options.published_ports, options.local_registry))
    if (made := _namespaces(options)) is not None:
        sys.exit(reexec.begin(name, clusters.free_addresses(below_10=False), made))
    progress, deadline = Progress(quiet=options.quiet), Deadline(options.wait)
    cluster = clusters.create(name, **_settings(options))
    target = Path(options.kubeconfig) if options.kubeconfig else None
    try:
        cluster = startup.start(
            cluster,
            options.ray_address,
            options.restore,
            deadline,
            progress,
            fallbacks=pod_networks.Fallbacks(
                options.pod_network == AUTO, options.proxy_mode == AUTO
            ),
        )
        client_files.write_kubeconfig(cluster, target)
        if deadline.wait_s > 0:
            startup.wait_ready(cluster, deadline, progress)
        _configure(cluster, options, deadline, progress)
        if options.simulated_nodes:
            _simulate(cluster, options.simulated_nodes, progress)
    except BaseException as error:
        _undo(cluster, error, options.retain, progress)
        if isinstance(error, ActorError):
            raise deadline.failure(error, "") from error
        raise
    startup.greet(cluster, target, progress)


def _start_again(options: UpOptions) -> None:
    host_selection.check_is_newest(options.name, options.ray_address)
    former = clusters.load(options.name)
    options = replace(options, ray_address=options.ray_address or startup.ray_address_of(former))
    if options.pod_network == AUTO:
        options = replace(options, pod_network=former.pod_network)
    if options.node_network == AUTO and former.node_namespaces:
        options = replace(options, node_network=OWN)
    settings = _settings(options)
    _check_node_options(options, start.requested(options, settings).node_names)
    start.again(options, settings)
    progress = Progress(quiet=options.quiet)
    cluster, deadline = clusters.load(options.name), Deadline(options.wait)
    _configure(cluster, options, deadline, progress)
    if "metrics" in options.given and not options.metrics:
        _unregister_metrics(cluster, deadline, progress)


def _unregister_metrics(
    cluster: compose.ClusterSpec, deadline: Deadline, progress: Progress
) -> None:
    from cluster.lifecycle.nodes.simulated_nodes import with_api
    from cluster.metrics import registration

    if not deadline.wait_s:
        startup.wait_ready(cluster, deadline, progress)
    for name in with_api(cluster, registration.unregister):
        progress.say(f"Kept the {name}, because it was changed by another client.")


def _check_node_options(options: UpOptions, nodes: Sequence[str]) -> None:
    """Check mounts, ports, labels, taints and the registry. Raises CommandError."""
    per_node = [
        *options.mounts, *options.published_ports, *options.node_labels, *options.node_taints
    ]  # fmt: skip
    if per_node:
        from cluster.lifecycle.nodes import real_nodes

        real_nodes.check_targets(per_node, nodes)
    if (options.node_labels or options.node_taints) and (
        options.max_nodes or cloud.nodes(options)[1]
    ):
        text = "--node-label and --node-taint would not apply to nodes that join later"
        raise CommandError(text, hint="use a fixed number of --nodes, or kubectl", code=USAGE)
    for mount in options.mounts:
        if not options.ray_address and not os.path.exists(mount.host_path):
            text = f"failed to mount {mount.host_path}: no such file or directory"
            raise CommandError(text, hint="create it, or correct the path", code=USAGE)
    if options.local_registry:
        from cluster.compose import local_registry

        if options.ray_address:
            text = "--local-registry listens on localhost, which other Ray hosts cannot reach"
            raise CommandError(text, hint="name a shared registry in --registries", code=USAGE)
        if local_registry.program() is None:
            text = "--local-registry needs the program docker-registry or registry"
            raise CommandError(text, hint=local_registry.INSTALL, code=USAGE)


def _configure(
    cluster: compose.ClusterSpec, options: UpOptions, deadline: Deadline, progress: Progress
) -> None:
    """Apply the options that need a running cluster, such as node labels, taints and `--chaos`.

    This waits for the cluster to become ready, even with `--wait 0`.
    """
    if options.node_labels or options.node_taints or options.local_registry:
        from cluster.lifecycle.nodes import real_nodes

        if not deadline.wait_s:
            startup.wait_ready(cluster, deadline, progress)
        real_nodes.configure(cluster, cluster.node_names, options.node_labels, options.node_taints)
    if options.local_registry:
        _announce_registry(cluster)
    if options.chaos:
        from cluster.chaos import controller
        from cluster.cli.experiments import chaos_commands

        if not controller.state(cluster.folder):
            chaos_commands.start_controller(clusters.load(cluster.name), allow_commands=False)


def _announce_registry(cluster: compose.ClusterSpec) -> None:
    """Write the ConfigMap that lets tools such as Tilt discover the local registry (KEP-1755)."""
    from cluster.lifecycle.nodes.simulated_nodes import with_api

    name, namespace = "local-registry-hosting", "kube-public"
    config_map = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": {"localRegistryHosting.v1": f'host: "localhost:{cluster.local_registry}"\n'},
    }
    with_api(
        cluster,
        lambda api: api.patch("configmaps", name, config_map, namespace, kind="apply", force=True),
    )


def _namespaces(options: UpOptions) -> Namespaces | None:
    """Create the namespaces for a non-root user's whole cluster, if it has a private Ray head."""
    may = options.runtime == "process" and not options.ray_address and options.node_network == AUTO
    if not reexec.is_for_this_user() or not may or options.pod_network not in (AUTO, OWN):
        return None
    try:
        return namespaces.make()
    except NoNamespaces:
        return None  # The host's probe reports the cause.


def _settings(options: UpOptions) -> dict[str, Any]:
    """Translate the options into the fields of ClusterSpec. Raises CommandError."""
    runtime, endpoint = options.runtime, options.runtime_endpoint
    provider = cloud.provider(options.cloud_provider, options.ray_address)
    _check_runtime(runtime, endpoint)
    network = pod_networks.preferred_network(options.pod_network, runtime)
    networks = network == OWN
    if options.node_network == OWN and (runtime != "process" or not networks):
        text = "--node-network own needs --runtime process and --pod-network own"
        raise CommandError(text, code=USAGE)
    (nodes, each_machine), most = cloud.nodes(options), cloud.max_nodes(options)
    given = options.cluster_cidr, options.service_cluster_ip_range
    room = max(nodes, most)
    pods, services = ranges.wanted(*given, room, pod_networks=networks)
    return {
        "members": options.members,
        "aux_store": sorted(set(options.aux_store)),
        "nodes": nodes,
        "each_machine": each_machine,
        "mounts": [asdict(mount) for mount in options.mounts],
        "published_ports": [asdict(mapping) for mapping in options.published_ports],
        "local_registry": options.local_registry,
        **({"api_port": options.api_port} if options.api_port else {}),
        "max_nodes": most,
        "share_resources": cloud.shares_resources(options),
        "allow_ray_access": options.allow_ray_access,
        "machine_grace_period_s": options.machine_grace_period,
        "fleets": options.fleets or min(1, options.simulated_nodes),
        "api_servers": _api_servers(options.api_servers),
        **_api_features(options),
        "controllers": _controllers(options.controllers),
        "controller_groups": _groups(options.controller_groups),
        "metrics": options.metrics,
        "ingress": options.ingress,
        "runtime": runtime,
        "runtime_endpoint": endpoint,
        "oci_runtime": options.oci_runtime,
        "unsafe_sysctls": [],
        "pod_networks": networks,
        "translated_network": network == TRANSLATED,
        "node_namespaces": options.node_network == OWN,
        "cluster_cidr": pods,
        "service_cluster_ip_range": services,
        "proxy_mode": pod_networks.preferred_proxy_mode(options.proxy_mode, runtime, network),
        "in_namespaces": namespaces.INSIDE in os.environ,
        "cloud_provider": provider,
        "cloud_config": settings_files.cloud(options.cloud_config, provider),
        "load_balancer_pool": cloud.pool(options.load_balancer_pool),
        "ipvs_scheduler": options.ipvs_scheduler,
        "registries": settings_files.registries(options.registries),
        "host_files": options.host_files,
        "proxies": getproxies_environment(),
        "kubelet": settings_files.kubelet(options.kubelet_config),
        "etcd": options.etcd,
        "backup_every_s": options.backup_every,
        "backup_keep": options.backup_keep,
        "backup_dir": options.backup_dir or "",
        "audit_policy": settings_files.audit_policy(options.audit_policy),
        "scheduler_configuration": settings_files.scheduler(options.scheduler_config),
    }


def _api_features(options: UpOptions) -> dict[str, Any]:
    """Check --feature-gates and --runtime-config, and print warnings. Raises CommandError."""
    if not options.feature_gates and not options.runtime_config:
        return {"feature_gates": {}, "runtime_config": []}  # This avoids importing the API tables.
    from cluster.machinery import feature_gates, runtime_config

    try:
        gates = feature_gates.parse(",".join(options.feature_gates))
        ignored = feature_gates.check(gates, whole_cluster=True)
        entries = runtime_config.parse(",".join(options.runtime_config))
        served, unserved = runtime_config.resolve(entries)
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    for warning in (*ignored, *unserved):
        print(f"warning: {warning}", file=sys.stderr)
    return {"feature_gates": gates, "runtime_config": served}


def _api_servers(option: int | str) -> int:
    """Return the number of API servers, deriving it from the number of CPU cores for `auto`.

    Each server needs one core for itself, and further cores for the store and the clients.
    """
    if option != AUTO:
        return int(option)
    return min(API_SERVERS_MAX, max(1, len(os.sched_getaffinity(0)) // CORES_PER_API_SERVER))


def _check_runtime(runtime: str, endpoint: str) -> None:
    if (runtime == "process") == bool(endpoint):
        text = "--runtime-endpoint is for --runtime cri and docker, which need it"
        hint = "raykube up --runtime cri --runtime-endpoint unix:///run/containerd/containerd.sock"
        raise CommandError(text, hint=hint, code=USAGE)


def _controllers(given: str) -> str:
    """Return the list of controllers. Raises CommandError for an unknown name."""
    if given == "*":  # This avoids importing all controllers.
        return given
    from cluster.controllers.manager import chosen

    try:
        chosen(given.split(","))
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    return given


def _groups(given: Sequence[str]) -> list[str]:
    """Validate the controller groups. Raises CommandError."""
    names = [name for group in given for name in _controllers(group).split(",")]
    if len(set(names)) < len(names):
        raise CommandError("a controller can be in only one group", code=USAGE)
    if len(given) > compose.MAX_GROUPS:
        raise CommandError(f"at most {compose.MAX_GROUPS} groups of controllers", code=USAGE)
    return list(given)


def _simulate(cluster: compose.ClusterSpec, count: int, progress: Progress) -> None:
    from cluster.kubelet.simulated.nodes import Model
    from cluster.lifecycle.nodes import simulated_nodes

    model = Model(tainted=simulated_nodes.is_tainted(cluster))
    simulated_nodes.add(cluster, count, model, "sim", simulated_nodes.WAIT_S, progress)


def _undo(
    cluster: compose.ClusterSpec, error: BaseException, retain: bool, progress: Progress
) -> None:
    if retain:
        progress.say(f"kept as it is (--retain): logs are in {cluster.path('logs')}")
        return
    from cluster.cli.lifecycle import down

    with progress.step("Cleaning up"):
        saved = down.keep_logs(cluster)
        down.remove(cluster)
    if not isinstance(error, KeyboardInterrupt):
        progress.say(f"   the logs are in {saved}")
