"""Collects the conflicts between a cluster and its hosts' networks, for `status` and `doctor`."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from actors.placement import pinned_host
from cluster.compose import ClusterSpec
from cluster.kubelet.network import used_ranges
from cluster.lifecycle.host_check import Finding
from cluster.netfilter import host_resolver
from cluster.rootless import namespaces
from cluster.rootless.uplink import Uplink


def collect(cluster: ClusterSpec, components: Mapping[str, Any]) -> list[Finding]:
    """Return each finding once, although all nodes of a host report it."""
    return [*dict.fromkeys([*_of_nodes(components), *_outside_namespaces(cluster)])]


def _of_nodes(components: Mapping[str, Any]) -> Iterator[Finding]:
    for entry in components.values():
        host = pinned_host(entry.get("host", ""))
        subject = "network" if not host or host.startswith("127.") else f"network of {host}"
        for each in entry.get("facts", {}).get("network_findings", ()):
            yield Finding(each["level"], subject, each["message"], each["remedy"])


def _outside_namespaces(cluster: ClusterSpec) -> Iterator[Finding]:
    """Check this host's routes, which nodes in their own namespaces cannot see."""
    if not cluster.pod_networks or not (cluster.in_namespaces or cluster.node_namespaces):
        return
    # The uplink may be down or of an earlier release, and some sandboxes forbid netlink sockets.
    with contextlib.suppress(OSError):
        if conflict := _route_conflict(cluster):
            yield Finding("warning", "network", f"for pods, {conflict}", used_ranges.MOVE_CLUSTER)


def _route_conflict(cluster: ClusterSpec) -> str:
    if namespaces.INSIDE in os.environ and (own := namespaces.read(Path(cluster.folder))):
        return str(Uplink(own).request("route_conflict", ranges=cluster.inside))
    return used_ranges.route_conflict(cluster.inside)


def hidden_outer_services(cluster: ClusterSpec) -> Iterator[Finding]:
    """Warn if this host is a pod of another cluster with the same domain."""
    is_shared = f"svc.{cluster.cluster_domain}" in host_resolver.search_domains(host_resolver.FILE)
    if is_shared and "fallthrough" not in cluster.settings.get("dns", {}):
        text = f"pods cannot resolve the outer cluster's Services in {cluster.cluster_domain}"
        remedy = "`raykube stop`, then `raykube up --set dns.fallthrough=true`"
        yield Finding("warning", "network", text, remedy)
