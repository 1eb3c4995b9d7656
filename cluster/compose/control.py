"""Builds the actor specs of controller managers and schedulers.

The first controller manager's actor also runs the metrics server.
"""

from __future__ import annotations

from typing import Any

from actors.component import ActorSpec, ComponentSpec
from cluster.compose import cloud
from cluster.compose.actor_spec_builder import ELECTION, ActorSpecBuilder, Files
from cluster.compose.layout import (
    MANAGER_PORT,
    METRICS_PORT,
    SCHEDULER_PORT,
    Instance,
    own_port,
    published_addresses,
)
from cluster.metrics import HOST as METRICS_HOST

INGRESS_CONTROLLERS = ("gateway", "ingress", "ingress-front")
LOST_S = 5.0
"""How long pods may outlive a node that was deleted because Ray permanently lost its host."""
METRICS_USER = "system:metrics-server"


def manager_actor(builder: ActorSpecBuilder, manager: Instance) -> ActorSpec:
    client, files = builder.client(manager.name, "system:kube-controller-manager")
    ca_key = builder.cluster.path("pki", "ca.key")
    account_key = builder.cluster.path("pki", "service-account.key")
    files += ((ca_key, builder.authority.pair.key), (account_key, builder.keys.accounts))
    config: dict[str, Any] = {
        "name": manager.name,
        "client": client,
        "election": ELECTION,
        **_group(builder, builder.layout.controller_managers.index(manager)),
        "use_service_account_credentials": True,
        "default_storage_class": True,
        "csi_folder": builder.cluster.path("csi"),
        "signing": {"certificate": client["ca"], "key": ca_key},
        "service_account_key": account_key,
        "root_ca": builder.authority.pair.certificate.decode(),
    }
    if builder.cluster.each_machine:
        config["gone_node_grace_s"] = LOST_S
    config["pages"], page_files = builder.pages(
        builder.layout.controller_managers, manager, MANAGER_PORT
    )
    files += page_files
    components = [ComponentSpec("cluster.controllers.manager:ControllerManager", config)]
    components += cloud.beside_manager(builder, manager, config)
    if builder.cluster.metrics and manager is builder.layout.controller_managers[0]:
        component, more = _metrics(builder, manager)
        components.append(component)
        files += more
    return builder.spec(manager, "controller-manager", components, files)


def _group(builder: ActorSpecBuilder, index: int) -> dict[str, Any]:
    """Return the config that selects the controllers of the controller manager with this index.

    Controllers can be split into groups, each with its own managers and leader election.
    """
    listed = builder.cluster.controller_groups
    number = index // builder.cluster.controller_managers
    if number:
        return {"group": str(number), "controllers": listed[number - 1].split(",")}
    chosen = builder.cluster.controllers.split(",")
    apart = [f"-{name}" for names in listed for name in names.split(",")]
    if not builder.cluster.ingress:
        apart += [f"-{name}" for name in INGRESS_CONTROLLERS]
    return {"controllers": [*chosen, *apart]}


def _metrics(builder: ActorSpecBuilder, manager: Instance) -> tuple[ComponentSpec, Files]:
    """Build the metrics server's spec and files.

    One certificate serves as both server and client certificate. API clients verify its Service
    name, and kubelets verify its user name.
    """
    pair = builder.authority.issue(METRICS_USER, names=[METRICS_HOST, manager.address])
    tls, files = builder.identity("metrics-server", pair)
    front, front_files = builder.front_proxy()
    config = {
        "name": "metrics-server",
        "address": f"{manager.address}:{own_port([manager], manager, METRICS_PORT)}",
        "client": builder.servers | tls,
        "tls": tls,
        "request_header": front["request_header"],
        "scrape_targets": published_addresses(builder.cluster, builder.layout),
    }
    component = ComponentSpec("cluster.metrics.server:MetricsServer", config)
    return component, files + front_files[:1]


def scheduler_actor(builder: ActorSpecBuilder, scheduler: Instance) -> ActorSpec:
    client, files = builder.client(scheduler.name, "system:kube-scheduler")
    config: dict[str, Any] = {"name": scheduler.name, "client": client, "election": ELECTION}
    config["configuration"] = builder.cluster.scheduler_configuration or None
    config["pages"], page_files = builder.pages(
        builder.layout.schedulers, scheduler, SCHEDULER_PORT
    )
    files += page_files
    component = ComponentSpec("cluster.scheduler.scheduler:Scheduler", config)
    return builder.spec(scheduler, "scheduler", [component], files)
