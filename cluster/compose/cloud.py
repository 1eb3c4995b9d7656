"""The cloud provider's components in controller manager and node actors."""

from __future__ import annotations

import os
from dataclasses import asdict
from typing import Any

from actors.component import ComponentSpec
from cluster.compose.actor_spec_builder import ActorSpecBuilder
from cluster.compose.layout import CLOUD_MANAGER_PORT, Instance, own_port
from cluster.machinery import ip_families

_EBS = "cluster.cloud.providers.aws"


def beside_manager(
    builder: ActorSpecBuilder, manager: Instance, beside: dict[str, Any]
) -> list[ComponentSpec]:
    """Return the specs of the cloud components that run in a controller manager's actor.

    `beside` is the controller manager's config. The components authenticate with its identity.
    """
    cluster, managers = builder.cluster, builder.layout.controller_managers
    components = []
    if cluster.cloud_provider and manager in managers[: cluster.controller_managers]:
        components.append(_manager(builder, manager, beside))
    if cluster.cloud_provider == "aws":
        socket = os.path.join(beside["csi_folder"], f"ebs-{manager.name}.sock")
        config = {"socket": socket, **_settings(builder)}
        components.append(ComponentSpec(f"{_EBS}.csi_controller:EbsController", config))
    return components


def _manager(builder: ActorSpecBuilder, manager: Instance, beside: dict[str, Any]) -> ComponentSpec:
    """Build the cloud controller manager's spec.

    It uses client-go's default election timing: fast failover is not needed, and each lease renewal
    is a write.
    """
    port = own_port(builder.layout.controller_managers, manager, CLOUD_MANAGER_PORT)
    config = {
        "name": manager.name,
        "client": beside["client"],
        "use_service_account_credentials": True,
        "pages": {"address": f"{manager.address}:{port}", "tls": beside["pages"]["tls"]},
        "cloud_provider": builder.cluster.cloud_provider,
        "cluster_cidrs": ip_families.each(builder.cluster.pods_cidr),
        "load_balancer_pool": builder.cluster.load_balancer_pool,
        "doorway": builder.cluster.doorway,
        "free_services": builder.cluster.free_services,
        "machines": {node.name: asdict(node.machine) for node in builder.layout.nodes},
        "growth": _growth(builder),
        **_settings(builder),
    }
    return ComponentSpec("cluster.cloud.manager:CloudControllerManager", config)


def _growth(builder: ActorSpecBuilder) -> dict[str, Any]:
    """Return the data needed to add nodes later, in the format of `adding.Growth.from_dict`."""
    servers = [asdict(server) for server in builder.layout.api_servers]
    return {"spec": builder.cluster.to_dict(), "api_servers": servers}


def _settings(builder: ActorSpecBuilder) -> dict[str, Any]:
    cluster = builder.cluster
    return {"cloud_config": cluster.cloud_config, "cluster_name": cluster.name}


def on_node(
    builder: ActorSpecBuilder, node: Instance, client: dict[str, Any]
) -> list[ComponentSpec]:
    """Return the cloud components of a node. `client` is the kubelet's client config."""
    if builder.cluster.cloud_provider != "aws":
        return []
    socket = os.path.join(builder.cluster.node_folder(node.name), "plugins_registry", "ebs.sock")
    config = {"node_name": node.name, "client": client, "socket": socket}
    return [ComponentSpec(f"{_EBS}.csi_node:EbsNode", config)]
