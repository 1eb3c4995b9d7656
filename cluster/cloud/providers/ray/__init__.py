"""The Ray provider. Ray hosts are the instances, and load balancers use the hosts' addresses.

With a pool of unassigned addresses, load balancers work as in the `local` provider.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from actors.placement import Machine
from cluster.cloud.interface import LoadBalancers, Provider
from cluster.cloud.providers.local import Addresses
from cluster.cloud.providers.ray import scaling
from cluster.cloud.providers.ray.autoscaler import RayAutoscaler
from cluster.cloud.providers.ray.draining import HostDrains
from cluster.cloud.providers.ray.hosts import Hosts
from cluster.cloud.providers.ray.instances import RayInstances
from cluster.cloud.providers.ray.joining import MachineNodes
from cluster.compose import ClusterSpec
from cluster.controllers.framework import Context, Controller
from cluster.machinery import config_files
from cluster.machinery.address_pools import Pool


def provider(context: Context) -> Provider:
    placed = {name: Machine(**found) for name, found in context.config["machines"].items()}
    spec = context.config["growth"]["spec"]
    instances = RayInstances(context.seams, placed, come_back=not spec["each_machine"])
    pool = context.config["load_balancer_pool"]
    balancers: LoadBalancers = Hosts(instances, context.informers.of("services").list)
    if pool:
        balancers = Addresses(context.client, Pool(pool))
    controllers: list[type[Controller]] = [HostDrains]
    if spec["max_nodes"] or ClusterSpec.from_dict(spec).is_elastic:
        controllers.append(RayAutoscaler)
    if spec["each_machine"]:
        controllers.append(MachineNodes)
    return Provider("ray", instances, balancers, controllers=controllers)


def check(config: Mapping[str, Any]) -> None:
    """Validate the autoscaler's config. Raises ValueError."""
    config_files.check(config, {"idleSeconds": float})
    scaling.settings(config)
