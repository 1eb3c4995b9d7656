"""Turns a cluster spec and a list of hosts into the actors to run."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from actors.component import ActorSpec, ComponentSpec
from actors.placement import Machine
from cluster.compose import translation
from cluster.compose.actor_spec_builder import ActorSpecBuilder, Files, network_to_pods
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.control import manager_actor, scheduler_actor
from cluster.compose.keys import Keys, new_keys
from cluster.compose.layout import Layout, layout, node_ip
from cluster.compose.node_options import LOCALHOST
from cluster.compose.nodes import fleet_actor, node_actor
from cluster.compose.servers import api_server_actor
from cluster.compose.store import member_actor
from cluster.engine.sandboxes.pod_networks import gateway
from cluster.pki import KeyPair

PUBLISHED_PORTS, REGISTRY = "published-ports", "registry"


@dataclass(frozen=True)
class Plan:
    """The actors to run, and the data for the user's kubeconfig."""

    layout: Layout
    actors: tuple[ActorSpec, ...]
    keys: Keys
    admin: KeyPair
    store_client: KeyPair
    """The certificate of the user root, for clients of store members and etcd gateways."""

    @property
    def authority(self) -> KeyPair:
        return self.keys.authority

    def url(self, cluster: ClusterSpec) -> str:
        """Return the server URL for the kubeconfig.

        If the API servers span several hosts, this is the address of the `kubernetes` Service.
        Every host with a node routes that address to a live API server.
        """
        if port := self.layout.localhost_port:
            return f"https://{LOCALHOST}:{port}"
        several = len({server.machine.pin for server in self.layout.api_servers}) > 1
        is_led = cluster.pod_networks and cluster.proxy_mode != "userspace"
        is_led = is_led and not cluster.node_namespaces
        if several and is_led and any(n.machine.pin == cluster.home for n in self.layout.nodes):
            return f"https://{cluster.api_service}:443"
        return self.layout.api_url


def plan(cluster: ClusterSpec, machines: Sequence[Machine], keys: Keys | None = None) -> Plan:
    """Plan the cluster on these hosts, with newly issued certificates.

    `keys` are the keys of an existing cluster. Without them, new keys are generated.
    """
    keys = keys or new_keys(cluster.name)
    placed = layout(cluster, machines)
    builder = ActorSpecBuilder(cluster, placed, keys)
    admin = builder.authority.issue("kubernetes-admin", ["system:masters"])
    store_client = builder.authority.issue("root", ["raykube:store"])
    return Plan(placed, _actors(builder), keys, admin, store_client)


def _actors(builder: ActorSpecBuilder) -> tuple[ActorSpec, ...]:
    placed = builder.layout
    nodes = zip(builder.cluster.node_indices, placed.nodes, strict=True)
    return (
        *(member_actor(builder, member) for member in (*placed.members, *placed.aux_members)),
        *(api_server_actor(builder, server) for server in placed.api_servers),
        *(manager_actor(builder, manager) for manager in placed.controller_managers),
        *(scheduler_actor(builder, scheduler) for scheduler in placed.schedulers),
        *(node_actor(builder, index, node) for index, node in nodes),
        *(fleet_actor(builder, fleet) for fleet in placed.fleets),
        *_host_services(builder),
    )


def _host_services(builder: ActorSpecBuilder) -> Iterator[ActorSpec]:
    """Yield the optional actors that listen on the supervisor's host, such as the local
    registry.
    """
    cluster, placed = builder.cluster, builder.layout

    def actor(name: str, class_path: str, config: dict[str, Any], files: Files = ()) -> ActorSpec:
        component = ComponentSpec(f"cluster.compose.{class_path}", config)
        return ActorSpec(
            name, name, (component,), cluster.home, files, log(name), network_to_pods(cluster)
        )

    def log(name: str) -> str:
        return cluster.path("logs", f"{name}.log")

    if cluster.published_ports and not cluster.in_namespaces:
        nodes = {node.name: node_ip(cluster, node) for node in placed.nodes}
        client, files = builder.client(PUBLISHED_PORTS, "system:kube-proxy")
        config = {"mappings": cluster.published_ports, "nodes": nodes, "client": client}
        if cluster.translated_network:
            config["gateways"] = {
                f"node-{index}": gateway(cluster.pod_range(index)) for index in cluster.node_indices
            }
        spec = actor(PUBLISHED_PORTS, "published_ports:PublishedPorts", config, files)
        yield translation.with_access(builder, spec)
    if port := cluster.local_registry:
        settings = {"port": port, "directory": cluster.path("registry")}
        yield actor(REGISTRY, "local_registry:LocalRegistry", settings)
