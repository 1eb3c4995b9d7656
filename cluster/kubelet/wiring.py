"""Builds a kubelet's resource managers from its config."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from actors.component import Config
from actors.hosts import ray_memory
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, EventRecorder
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Runtime
from cluster.engine.sandboxes.pod_networks import gateways
from cluster.kubelet.allocation.resources import Swap
from cluster.kubelet.cgroups import resources
from cluster.kubelet.cgroups.pods import PodGroups
from cluster.kubelet.containers.backoff import Limits
from cluster.kubelet.cpus import manager as cpu_manager
from cluster.kubelet.cpus import numa
from cluster.kubelet.cpus.manager import CpuManager
from cluster.kubelet.cpus.settings import CpuSettings, check, reserved_count
from cluster.kubelet.eviction import measurements, thresholds
from cluster.kubelet.eviction.manager import Endable, EvictionManager, Settings
from cluster.kubelet.host import node_object
from cluster.kubelet.host.node_shutdown import NodeShutdown
from cluster.kubelet.images import access as image_access
from cluster.kubelet.images import provider_config
from cluster.kubelet.images.access import ImageAccess
from cluster.kubelet.images.collection import ImageCollector, Thresholds, disk_of
from cluster.kubelet.images.manager import ImageManager
from cluster.kubelet.images.providers import CredentialProviders
from cluster.kubelet.network import node_network
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.kubelet.network.ray_firewall import RayFirewall
from cluster.kubelet.network.reconciler import NetworkReconciler
from cluster.kubelet.pods import sandbox
from cluster.kubelet.pods.tokens import Tokens
from cluster.kubelet.shipping import metric_shipper
from cluster.kubelet.shipping import shipper as log_shipper
from cluster.kubelet.shipping.metric_shipper import MetricShipper
from cluster.kubelet.shipping.shipper import Shipper
from cluster.kubelet.stats import node_usage
from cluster.kubelet.stats.pages import StatsPages
from cluster.netfilter import host_resolver

log = logging.getLogger(__name__)

Report = Callable[[], Awaitable[None]]
RULES_PERIOD_S = 20.0


async def join_network(config: Config, data_dir: str, seams: Seams, tasks: Tasks) -> None:
    """Set up the node's part of the pod network, if there is one. Raises OSError.

    A task restores the node's rules when another program flushes them.
    """
    if not (ranges := config["network"]):
        return
    node = NodeNetwork(config["pod_cidr"], **ranges)
    await asyncio.to_thread(node_network.set_up, data_dir, node)
    ray_firewall = None
    if config["close_ray_ports"]:
        ray_firewall = RayFirewall(node, shares_host=not config["tunnel_endpoint"])
        await ray_firewall.update()

    async def keep_rules() -> None:
        while True:
            await seams.clock.sleep(RULES_PERIOD_S)
            await asyncio.to_thread(node_network.restore_rules, node)
            if ray_firewall is not None:
                await ray_firewall.update()

    tasks.keep("firewall rules", keep_rules)


def reconcile_network(
    config: Config, data_dir: str, seams: Seams, tasks: Tasks, sandboxes: sandbox.Sandboxes
) -> NetworkReconciler | None:
    """Start the task that maintains the node's part of the pod network, if there is one."""
    if not (ranges := config["network"]):
        return None
    pods = None
    if config["pod_network"] == "own":
        pods = partial(sandboxes.addresses_in_use, with_reserved=False)
    reconciler = NetworkReconciler(seams, data_dir, NodeNetwork(config["pod_cidr"], **ranges), pods)
    tasks.keep("host network", reconciler.run)
    return reconciler


def node_ips(config: Config) -> Sequence[str]:
    """Return the node's IP addresses. With dual-stack, the second is its pod gateway address."""
    return [config["node_ip"], *gateways(config["pod_cidr"])[1:]]


def resolvers(config: Config) -> Sequence[str]:
    """Return the host's resolv.conf files to try. An empty `resolv_conf` setting means none."""
    wanted = config["resolv_conf"]
    if wanted is None:
        return host_resolver.FILES
    if wanted and not os.path.exists(wanted):
        log.warning("resolvConf %s does not exist: pods have no name servers", wanted)
    return [wanted] if wanted else []


def evictions(
    seams: Seams,
    config: Config,
    data_dir: str,
    runtime: Runtime,
    runners: Callable[[], Sequence[Endable]],
    report: Report,
    make_room: Report,
) -> EvictionManager:
    """Build the eviction manager. Raises ValueError for invalid thresholds."""
    settings = Settings(
        thresholds.parse(config),
        period_s=config["eviction_period_s"],
        transition_s=config["eviction_transition_s"],
        grace_max_s=config["eviction_grace_max_s"],
        ray_kept_free_bytes=ray_memory.kept_free_bytes(node_usage.memory()[0], os.environ),
    )
    observe = config["observe"] or (lambda: measurements.signals(data_dir))
    return EvictionManager(seams, settings, data_dir, runtime, runners, observe, report, make_room)


def shutdown(
    seams: Seams,
    config: Config,
    data_dir: str,
    runners: Callable[[], Sequence[Endable]],
    report: Report,
) -> NodeShutdown:
    grace_s, critical_s = config["shutdown_grace_s"], config["shutdown_grace_critical_s"]
    return NodeShutdown(seams, data_dir, runners, report, grace_s, critical_s)


def shippers(
    seams: Seams, config: Config, data_dir: str, stats: StatsPages
) -> list[Shipper | MetricShipper]:
    """Build the configured log and metric shippers. Raises ValueError."""
    found: list[Shipper | MetricShipper] = []
    name = config["node_name"]
    if wanted := config["ship_logs"]:
        found.append(Shipper(seams, log_shipper.target(wanted), data_dir, name))
    if wanted := config["ship_metrics"]:
        found.append(MetricShipper(seams, metric_shipper.target(wanted), name, stats.measured))
    return found


def swap(config: Config, groups: Tree | None) -> Swap | None:
    """Return the node's swap capacity, or None if swap is disabled or cgroup v2 is unavailable."""
    if not config["may_swap"] or groups is None or groups.version != 2:
        return None
    return Swap(node_usage.memory()[0], node_usage.swap()[0])


def cpus(config: Config, data_dir: str) -> CpuManager | None:
    """Build the CPU manager, or return None if the static policy has never been enabled.

    Raises ValueError for invalid settings.
    """
    numa.check(config["alignment"])
    settings = CpuSettings(**(config["cpu_manager"] or {}))
    record = os.path.join(data_dir, cpu_manager.FILE)
    was_static = os.path.exists(record)
    if settings.policy == "none":
        if not was_static:
            return None
        os.unlink(record)
    reserved = reserved_count(config["kube_reserved"], config["system_reserved"])
    check(settings, reserved)
    return CpuManager(data_dir, cpu_manager.topology(), settings, reserved)


def pod_groups(
    tree: Tree | None, allocatable: Mapping[str, str], config: Config, cpus: CpuManager | None
) -> PodGroups | None:
    if tree is None:
        return None
    try:
        return PodGroups(
            tree,
            resources.amounts(allocatable),
            config["pod_pids_max"],
            may_swap=config["may_swap"],
            has_own_cpus=cpus.has_own if cpus is not None else lambda _uid: False,
        )
    except OSError as error:
        log.warning("cgroups are unavailable, so pods run without limits: %s", error)
        return None


@dataclass(frozen=True)
class NodeImages:
    """A node's image puller, pull policy manager and image garbage collector."""

    access: ImageAccess
    manager: ImageManager
    collector: ImageCollector

    async def report(self) -> list[dict[str, Any]]:
        """Return the image list for the node's status."""
        try:
            return node_object.image_list(await self.access.service.list())
        except Exception:  # Errors differ by runtime, and the Ready condition reports them.
            log.warning("failed to list the node's images", exc_info=True)
            return []


def handlers(runtime: Runtime) -> list[dict[str, Any]]:
    """Return the runtime handlers for the node's status."""
    return [
        node_object.handler(
            name,
            maps_users=runtime.maps_users(name),
            read_only_below=runtime.mounts_read_only_below(name),
        )
        for name in sorted(runtime.handlers)
    ]


def credential_providers(
    config: Config, client: Client, seams: Seams
) -> CredentialProviders | None:
    """Build the credential providers. Raises ValueError for an invalid configuration."""
    given = config["credential_providers"]
    if not given:
        return None
    found = provider_config.read(given["config"])
    tokens = Tokens(client, seams)
    return CredentialProviders(found, given["folder"], seams.clock, client, tokens)


def images(
    runtime: Runtime,
    seams: Seams,
    config: Config,
    events: EventRecorder,
    providers: CredentialProviders | None,
) -> NodeImages | None:
    """Build the node's image puller, manager and collector. Invalid settings raise ValueError."""
    if runtime.images is None:
        return None
    kind, clock = config["runtime"], seams.clock
    access = image_access.from_config(config, runtime.images, kind, clock, providers)
    limits = Limits(config["backoff_initial_s"], config["backoff_max_s"])
    manager = ImageManager(access, seams.clock, limits)
    return NodeImages(access, manager, image_collector(access, seams, config, events))


def image_collector(
    access: ImageAccess, seams: Seams, config: Config, events: EventRecorder
) -> ImageCollector:
    """Build the image collector. Raises ValueError for invalid `image_gc` thresholds."""
    metadata = {"name": config["node_name"], "uid": config["node_name"]}
    node = {"kind": "Node", "apiVersion": "v1", "metadata": metadata}
    collector = ImageCollector(
        access.service,
        seams.clock,
        lambda: disk_of(config["data_dir"]),
        Thresholds(**(config["image_gc"] or {})),
        lambda reason, text: events.event(node, "Warning", reason, text),
        access.records,
    )
    collector.start()
    return collector
