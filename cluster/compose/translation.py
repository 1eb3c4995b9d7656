"""Connects actors to pods whose loopback addresses are translated, or belong to another host."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

from actors.component import ActorSpec, ComponentSpec
from cluster.compose import copies
from cluster.compose.actor_spec_builder import ActorSpecBuilder, Files
from cluster.translation import peers
from cluster.translation.addresses import Address, Kind, kind_of
from cluster.translation.pod import load_map
from cluster.translation.relay_protocol import derive_key

_KEY_FILE = ("pki", "relay.secret")


def has_relays(builder: ActorSpecBuilder) -> bool:
    cluster, layout = builder.cluster, builder.layout
    hosts = {each.machine.pin for each in (*layout.nodes, *layout.api_servers)}
    is_spread = cluster.grows or len(hosts) > 1
    return cluster.translated_network or (is_spread and not cluster.pod_networks)


def with_router(
    builder: ActorSpecBuilder, spec: ActorSpec, kubelet: dict[str, Any], client: dict[str, Any]
) -> ActorSpec:
    """Add the router to a node's spec, if the cluster needs it. `client` may watch Nodes."""
    if not has_relays(builder):
        return spec
    cluster, (key_file, files) = builder.cluster, _key(builder)
    config = {
        "node_name": spec.name,
        "client": client,
        "node_client": kubelet["client"],
        "close_ray_ports": not cluster.allow_ray_access,
    }
    router = ComponentSpec("cluster.proxy.translated.router:Router", config)
    node = kubelet["data_dir"], kubelet["pod_cidr"], kubelet["node_ip"], cluster.dns_address
    function = "cluster.translation.node_network:for_actor"
    network = function, *node, cluster.translated_network, key_file
    components = spec.components[0], router, *spec.components[1:]  # The kubelet must be first.
    return replace(spec, components=components, files=spec.files + files, network=network)


def with_access(builder: ActorSpecBuilder, spec: ActorSpec) -> ActorSpec:
    """Let an actor that is not a node connect to pods and Services, if the cluster has relays."""
    if not has_relays(builder):
        return spec
    client, client_files = builder.client(f"{spec.name}-relay", "system:kube-proxy")
    key_file, files = _key(builder)
    network = "cluster.translation.network:for_actor", builder.cluster.network, client, key_file
    return replace(spec, files=spec.files + client_files + files, network=network)


def real_address(directory: str, destination: Address) -> Address:
    """Return the address at which a command reaches a TCP destination. Raises OSError.

    `directory` is the cluster's directory. This blocks.
    """
    if (cluster := copies.read_spec(directory)) is None:
        return destination
    is_relayed = cluster.get("translated_network") or Path(directory, *_KEY_FILE).exists()
    if not is_relayed or kind_of(destination[0], cluster["network"]) not in (
        Kind.POD,
        Kind.SERVICE,
    ):
        return destination
    maps = (load_map(str(path)) for path in Path(directory).glob("nodes/*/"))
    return peers.local_alias(filter(None, maps), "TCP", destination)


def _key(builder: ActorSpecBuilder) -> tuple[str, Files]:
    path = builder.cluster.path(*_KEY_FILE)
    return path, ((path, derive_key(builder.authority.pair.key)),)
