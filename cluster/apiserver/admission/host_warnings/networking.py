"""Checks host ports, load balancers and NetworkPolicies. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.apiserver.admission.host_warnings.gaps import Gap, command_line
from cluster.apiserver.admission.host_warnings.nodes import NodeGroups
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.meta import Object

_OWN_ADDRESS = ("status.hostIP", "status.podIP")
_SUGGESTED_PORT_OFFSET = 8000


def check_service(spec: Object, host: HostFeatures) -> Iterator[Gap]:
    """Yield a gap if a load balancer has ports that no client outside the cluster can reach."""
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
        return
    closed: list[str] = []
    options: list[str] = []
    for port in spec.get("ports") or ():
        number = port["port"]
        is_tcp = port.get("protocol", "TCP") == "TCP"
        if number >= host.lowest_balancer_port or (is_tcp and number in host.published_ports):
            continue
        closed.append(str(number) if is_tcp else f"{number}/{port['protocol']}")
        if is_tcp:
            options.append(f"-p {number + _SUGGESTED_PORT_OFFSET}:{number}")
    if not closed:
        return
    problem = f"without root, the load balancer cannot open port {' or '.join(closed)} on the host"
    remedy = f"use the NodePort or a port from {host.lowest_balancer_port}"
    if options:
        remedy += f", or restart the cluster with `{' '.join(options)}`"
    yield Gap("ports", problem, remedy)


def check_policy(host: HostFeatures) -> Iterator[Gap]:
    """Yield a gap if a node would ignore a NetworkPolicy."""
    if host.network_policies:
        return
    if host.pod_networks:
        remedy = "run `raykube install-helpers`, and restart with `--proxy-mode nftables`"
    else:
        remedy = "create the cluster with `--pod-network own` on hosts that allow user namespaces"
    yield Gap("", "this NetworkPolicy is not enforced on every node, so traffic stays open", remedy)


def check_shared_ports(spec: Object, groups: NodeGroups) -> Iterator[Gap]:
    """Yield a gap if two replicas of a pod would compete for a port although their nodes differ."""
    for index, container in enumerate(spec.get("containers") or ()):
        key = "containerPort" if spec.get("hostNetwork") else "hostPort"
        numbers = [port[key] for port in container.get("ports") or () if port.get(key)]
        if not numbers:
            continue
        # The proxy opens a hostPort on the node's address, but most programs listen on all.
        binds_all = bool(spec.get("hostNetwork")) and not _is_given_its_address(container)
        if rivals := _find_rivals(spec, groups, binds_all=binds_all):
            yield Gap(
                f"containers[{index}].ports",
                f"{' and '.join(rivals)} share their host's network, "
                f"so only one of their pods can listen on port {numbers[0]}",
                "select one node per host, or create the cluster with `--node-network own`",
            )
        return


def _is_given_its_address(container: Object) -> bool:
    """Return whether a container's command line contains the address of its node."""
    arguments = command_line(container)
    for variable in container.get("env") or ():
        reference = (variable.get("valueFrom") or {}).get("fieldRef") or {}
        if reference.get("fieldPath") in _OWN_ADDRESS and variable["name"] in arguments:
            return True
    return False


def _find_rivals(spec: Object, groups: NodeGroups, *, binds_all: bool) -> list[str]:
    """Return the names of two eligible nodes that have the same ports, or an empty list."""
    owners: dict[tuple[str, str], str] = {}
    for nodes in groups.values():
        for node in nodes.values():
            if node.features.network_id and node.may_run(spec):
                ports = node.features.network_id, "" if binds_all else node.address
                if owners.setdefault(ports, node.name) != node.name:
                    return sorted([owners[ports], node.name])
    return []
