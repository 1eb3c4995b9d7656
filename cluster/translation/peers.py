"""The Node annotation in which each node publishes its `NodeMap`."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable

from actors import ports
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.translation import node_requests
from cluster.translation.addresses import Address, Kind, NodeMap, Scope, subnet_of

ANNOTATION = "raykube.dev/address-map"
REAL_NODES = "!raykube.dev/fleet"


def encode(node: NodeMap) -> str:
    return json.dumps(node._asdict())


def of_nodes(nodes: Iterable[Object]) -> dict[str, NodeMap]:
    """Return the valid maps by subnet, with the Ready nodes first."""
    by_subnet: dict[str, NodeMap] = {}
    for node in sorted(nodes, key=lambda each: not meta.condition_is(each, "Ready")):
        with contextlib.suppress(KeyError, TypeError, ValueError):
            peer = NodeMap(**json.loads(node["metadata"]["annotations"][ANNOTATION]))
            is_valid = [*map(type, peer)] == [
                str,
                str,
                str,
                int,
                bool,
                int,
            ] and 0 < peer.relay_port < 65536
            is_valid = is_valid and 0 < peer.first_port <= 65536 - len(Scope)
            if is_valid and peer.subnet == subnet_of(node["spec"]["podCIDR"]):
                by_subnet.setdefault(peer.subnet, peer)
    return by_subnet


def local_address(nodes: Iterable[Object], protocol: str, destination: Address) -> Address:
    """Return the address at which this process reaches a destination in the cluster.

    This blocks. Raises ConnectionError if a node on this host is needed and none responds.
    """
    maps = of_nodes(nodes).values()
    is_inside = any(each.kind_of(destination[0]) in (Kind.POD, Kind.SERVICE) for each in maps)
    return local_alias(maps, protocol, destination) if is_inside else destination


def local_alias(nodes: Iterable[NodeMap], protocol: str, destination: Address) -> Address:
    """Request an alias from any of these nodes that runs on this host. Raises ConnectionError."""
    cause = "this host has no node; use a NodePort"
    for node in nodes:
        try:
            if ports.is_local(node.node_ip):
                return node_requests.alias_for(node, protocol, destination)
        except OSError as error:
            cause = f"the node at {node.node_ip} failed ({error}); see `raykube status`"
    raise ConnectionError(f"no route to {destination[0]}: {cause}")
