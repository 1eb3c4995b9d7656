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
    failure = ""
    for node in of_nodes(nodes).values():
        if node.kind_of(destination[0]) not in (Kind.POD, Kind.SERVICE):
            break
        failure = failure or "this host has no node"
        try:
            if ports.is_local(node.node_ip):
                return node_requests.alias_for(node, protocol, destination)
        except OSError as error:
            failure = f"the node at {node.node_ip}: {error}"
    if failure:
        raise ConnectionError(f"no route to {destination[0]} ({failure}); see `raykube status`")
    return destination
