"""Computes which cloud routes to a cluster's pods must be added or removed.

This module does no I/O.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence

from cluster.cloud.interface import Route
from cluster.machinery.meta import Object


def wanted(nodes: Iterable[Object]) -> list[Route]:
    """Return one route for each pod CIDR of each node."""
    return [
        Route(cidr, node["metadata"]["name"])
        for node in nodes
        for cidr in (node.get("spec") or {}).get("podCIDRs") or ()
    ]


def missing(wanted: Iterable[Route], present: Iterable[Route]) -> list[Route]:
    there = {(route.cidr, route.node) for route in present if not route.is_blackhole}
    return [route for route in wanted if (route.cidr, route.node) not in there]


def superfluous(
    wanted: Iterable[Route], present: Iterable[Route], clusters: Sequence[str]
) -> list[Route]:
    """Return the routes inside the cluster's CIDRs that no longer lead to a node."""
    needed = {(route.cidr, route.node) for route in wanted}
    return [
        route
        for route in present
        if (route.is_blackhole or (route.cidr, route.node) not in needed)
        and _is_within(route.cidr, clusters)
    ]


def _is_within(cidr: str, clusters: Sequence[str]) -> bool:
    """Return whether `cidr` lies entirely within one of the cluster's CIDRs.

    Overlap is not enough, because a default route overlaps every CIDR but does not belong to the
    cluster.
    """
    network = ipaddress.ip_network(cidr, strict=False)
    return any(
        network.network_address in cluster and network.broadcast_address in cluster
        for cluster in map(ipaddress.ip_network, clusters)
    )


def condition(created: bool) -> Object:
    """Return a node's NetworkUnavailable condition after an attempt to create its routes."""
    if created:
        reason, message = "RouteCreated", "RouteController created a route"
    else:
        reason, message = "NoRouteCreated", "RouteController failed to create a route"
    status = "False" if created else "True"
    told = {"type": "NetworkUnavailable", "status": status}
    return told | {"reason": reason, "message": message}
