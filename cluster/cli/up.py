"""`raykube up`: makes a cluster, or starts a stopped one. If a step fails it cleans up."""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.request import getproxies_environment

from actors.errors import ActorError
from cluster import compose
from cluster.cli import (
    cloud,
    clusters,
    connections,
    down,
    elsewhere,
    kubeconfig,
    pod_networks,
    proxy_modes,
    ranges,
    settings_files,
    start,
    starting,
    state,
)
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.options import AUTO
from cluster.cli.progress import Progress
from cluster.cli.rootless import entering, namespaces
from cluster.cli.rootless.namespaces import Namespaces, NoNamespaces
from cluster.cli.starting import Deadline

CORES_PER_API_SERVER, API_SERVERS_MAX = 4, 4
"""For `--api-servers auto`."""
_WITHOUT = """{}. So on this cluster:
  pods share the machine's network: programs must bind to $(POD_IP), two replicas may clash
  ports below 1024, cluster DNS among them, are not served, and pods do not reach the API"""


def run(name: str, given: Collection[str], **options: Any) -> None:
    """Start the cluster, or leave nothing behind. Raises CommandError.

    `given`: the names of the options that the person has given.
    """
    if state.exists_stopped(name):
        elsewhere.check_is_newest(name, options["ray_address"])
        former = starting.ray_address_of(clusters.load(name))
        options["ray_address"] = options["ray_address"] or former
        start.again(name, given, _settings(options), options)
        _enable_chaos(name, options)
        return
    kubeconfig.check(Path(options["kubeconfig"] or kubeconfig.default_path()))
    if (made := _namespaces(options)) is not None:
        sys.exit(entering.begin(name, clusters.free_addresses(below_10=False), made))
    progress, deadline = Progress(quiet=options["quiet"]), Deadline(options["wait"])
    cluster = clusters.create(name, **_settings(options))
    target = Path(options["kubeconfig"]) if options["kubeconfig"] else None
    try:
        cluster = starting.start(
            cluster,
            options["ray_address"],
            options["restore"],
            deadline,
            progress,
            must=options["pod_network"] == "own",
        )
        connections.write_kubeconfig(cluster, target)
        if deadline.wait_s > 0:
            starting.wait_ready(cluster, deadline, progress)
        if options["simulated_nodes"]:
            _simulate(cluster, options["simulated_nodes"], progress)
        _enable_chaos(name, options)
    except BaseException as error:
        _undo(cluster, error, options["retain"], progress)
        if isinstance(error, ActorError):
            raise deadline.failure(error, "") from error
        raise
    starting.greet(cluster, target, progress)


def _namespaces(options: Mapping[str, Any]) -> Namespaces | None:
    """For a cluster of an ordinary user, if its pods are to have networks. Raises CommandError."""
    may = options["runtime"] == "process" and not options["ray_address"]
    if not entering.is_for_this_user() or not may or options["pod_network"] == "host":
        return None
    try:
        return namespaces.make()
    except NoNamespaces as error:
        if options["pod_network"] == "own":
            raise CommandError(str(error), code=USAGE) from None
        print(_WITHOUT.format(error), file=sys.stderr)
        return None


def _settings(options: Mapping[str, Any]) -> dict[str, Any]:
    """What the options say, by the fields of ClusterSpec. Raises CommandError."""
    runtime, endpoint = options["runtime"], options["runtime_endpoint"]
    provider = cloud.provider(options["cloud_provider"], options["ray_address"])
    _check_runtime(runtime, endpoint)
    networks = pod_networks.wanted(options["pod_network"], runtime)
    nodes, most = cloud.nodes(options), cloud.max_nodes(options)
    given = options["cluster_cidr"], options["service_cluster_ip_range"]
    room = max(nodes["nodes"], most)
    pods, services = ranges.wanted(*given, room, pod_networks=networks)
    return {
        "members": options["members"],
        **nodes,
        "max_nodes": most,
        "share_resources": cloud.shares_resources(options),
        "machine_grace_period_s": options["machine_grace_period"],
        "fleets": options["fleets"] or min(1, options["simulated_nodes"]),
        "api_servers": _api_servers(options["api_servers"]),
        "controllers": _controllers(options["controllers"]),
        "controller_groups": _groups(options["controller_groups"]),
        "metrics": options["metrics"],
        "ingress": options["ingress"],
        "runtime": runtime,
        "runtime_endpoint": endpoint,
        "oci_runtime": options["oci_runtime"],
        "unsafe_sysctls": [],
        "pod_networks": networks,
        "cluster_cidr": pods,
        "service_cluster_ip_range": services,
        "proxy_mode": proxy_modes.wanted(options["proxy_mode"], runtime, pod_networks=networks),
        "in_namespaces": namespaces.INSIDE in os.environ,
        "cloud_provider": provider,
        "cloud_config": settings_files.cloud(options["cloud_config"], provider),
        "load_balancer_pool": cloud.pool(options["load_balancer_pool"]),
        "ipvs_scheduler": options["ipvs_scheduler"],
        "registries": settings_files.registries(options["registries"]),
        "host_files": options["host_files"],
        "proxies": getproxies_environment(),
        "kubelet": settings_files.kubelet(options["kubelet_config"]),
        "etcd": options["etcd"],
        "backup_every_s": options["backup_every"],
        "backup_keep": options["backup_keep"],
        "backup_dir": options["backup_dir"] or "",
        "audit_policy": settings_files.audit_policy(options["audit_policy"]),
        "scheduler_configuration": settings_files.scheduler(options["scheduler_config"]),
    }


def _api_servers(option: int | str) -> int:
    """One uses a core, and the store and the clients about as much again for each."""
    if option != AUTO:
        return int(option)
    return min(API_SERVERS_MAX, max(1, len(os.sched_getaffinity(0)) // CORES_PER_API_SERVER))


def _check_runtime(runtime: str, endpoint: str) -> None:
    """Before anything is started. Raises CommandError."""
    if (runtime == "process") == bool(endpoint):
        text = "--runtime-endpoint is for --runtime cri and docker, which need it"
        hint = "raykube up --runtime cri --runtime-endpoint unix:///run/containerd/containerd.sock"
        raise CommandError(text, hint=hint, code=USAGE)


def _controllers(given: str) -> str:
    """Checked before anything is started. Raises CommandError."""
    if given == "*":  # all: no need to import them
        return given
    from cluster.controllers.manager import chosen

    try:
        chosen(given.split(","))
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    return given


def _groups(given: Sequence[str]) -> list[str]:
    """Raises CommandError, as `_controllers` does."""
    names = [name for group in given for name in _controllers(group).split(",")]
    if len(set(names)) < len(names):
        raise CommandError("a controller runs in one group only", code=USAGE)
    if len(given) > compose.MAX_GROUPS:
        raise CommandError(f"at most {compose.MAX_GROUPS} groups of controllers", code=USAGE)
    return list(given)


def _enable_chaos(name: str, options: Mapping[str, Any]) -> None:
    if options["chaos"]:
        from cluster.chaos import controller
        from cluster.cli import chaos_commands

        if not controller.state((cluster := clusters.load(name)).folder):
            chaos_commands.start_controller(cluster, allow_commands=False)


def _simulate(cluster: compose.ClusterSpec, count: int, progress: Progress) -> None:
    from cluster.cli import simulate
    from cluster.kubelet.simulated.nodes import Model

    model = Model(tainted=simulate.is_tainted(cluster))
    simulate.add(cluster, count, model, "sim", simulate.WAIT_S, progress)


def _undo(
    cluster: compose.ClusterSpec, error: BaseException, retain: bool, progress: Progress
) -> None:
    if retain:
        progress.say(f"kept as it is (--retain): logs are in {cluster.path('logs')}")
        return
    with progress.step("Cleaning up"):
        saved = down.keep_logs(cluster)
        down.remove(cluster)
    if not isinstance(error, KeyboardInterrupt):
        progress.say(f"   the logs are in {saved}")
