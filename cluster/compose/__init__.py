"""Turns a cluster spec into actor specs. This is the only package that knows all components.

The package decides names, addresses, certificates and configs, and leaves starting the actors to
`actors.hosts`. There is one module for each kind of actor (`store`, `servers`, `control`, `nodes`),
and their shared code is in `actor_spec_builder`.
"""

from cluster.compose.actor_spec_builder import ENCRYPTION, HOME
from cluster.compose.adding import Growth, fleet
from cluster.compose.cluster_spec import MAX_GROUPS, MAX_NODES, ClusterSpec, ray_address
from cluster.compose.keys import Keys, new_front_proxy, new_keys
from cluster.compose.layout import (
    API_PORT,
    CLIENT_PORT,
    PEER_PORT,
    api_address,
    layout,
    store_address,
    usual_ports,
)
from cluster.compose.planning import Plan, plan

MODULES = (
    "raftstore.member",
    "cluster.apiserver.server",
    "cluster.controllers.manager",
    "cluster.cloud.manager",
    "cluster.cloud.providers.local",
    "cluster.metrics.server",
    "cluster.scheduler.scheduler",
    "cluster.kubelet.kubelet",
    "cluster.engine.runtime",
    "cluster.proxy.server",
    "cluster.proxy.policies.server",
    "cluster.dns.server",
    "cluster.ingress.server",
)
"""The modules of the components, which worker processes can preload."""

__all__ = [
    "API_PORT",
    "CLIENT_PORT",
    "ENCRYPTION",
    "HOME",
    "MAX_GROUPS",
    "MAX_NODES",
    "MODULES",
    "PEER_PORT",
    "ClusterSpec",
    "Growth",
    "Keys",
    "Plan",
    "api_address",
    "fleet",
    "layout",
    "new_front_proxy",
    "new_keys",
    "plan",
    "ray_address",
    "store_address",
    "usual_ports",
]
