"""Kubelet admission checks for resources, taints, ports and affinity.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from cluster.kubelet.devices import claims
from cluster.machinery import host_ports, loans, node_matching, pod_amounts, quantity
from cluster.machinery.extended_resources import may_be_devices
from cluster.machinery.host_ports import Port
from cluster.machinery.meta import Object

Refusal = tuple[str, str]
"""The reason and the message for the pod's status."""

NODE_AFFINITY = "NodeAffinity"


def requests(pod: Object) -> dict[str, int]:
    """Return a pod's effective requests: CPU in millicores, other resources in whole units."""
    spec = pod["spec"]
    needed = pod_amounts.of_containers(spec, lambda container: container_requests(pod, container))
    needed |= amounts((spec.get("resources") or {}).get("requests") or {})  # Pod-level requests.
    return _sum([needed, amounts(spec.get("overhead") or {})])


def node_requests(pod: Object) -> dict[str, int]:
    """Return a pod's requests without the resources that it borrows from a Ray task or actor."""
    return loans.uncovered(pod, requests(pod))


def container_requests(pod: Object, container: Object) -> dict[str, int]:
    """Return a container's requests, without extended resources that DRA provides."""
    wanted = amounts((container.get("resources") or {}).get("requests") or {})
    for resource, _ in claims.extended(pod, container):
        wanted.pop(resource, None)
    return wanted


def amounts(values: Mapping[str, str]) -> dict[str, int]:
    return {
        name: quantity.milli(text) if name == "cpu" else quantity.value(text)
        for name, text in values.items()
    }


def _sum(parts: Iterable[Mapping[str, int]]) -> dict[str, int]:
    total: dict[str, int] = {}
    for part in parts:
        for name, amount in part.items():
            total[name] = total.get(name, 0) + amount
    return total


def together(pods: Iterable[Mapping[str, int]]) -> dict[str, int]:
    """Sum the requests of several pods, including the `pods` resource."""
    pods = list(pods)
    return _sum([*pods, {"pods": len(pods)}])


def refusal(
    pod: Object,
    node: Object,
    capacity: Mapping[str, int],
    used: Mapping[str, int],
    ports: Iterable[Port],
) -> Refusal | None:
    """Return why the pod cannot run on the node, given the resources and host ports in use."""
    return (
        _crowded(pod, capacity, used)
        or _unsuited(pod, node)
        or _without_ports(pod, ports)
        or _untolerated(pod, node)
    )


def _crowded(pod: Object, capacity: Mapping[str, int], used: Mapping[str, int]) -> Refusal | None:
    """Return a rejection if the node lacks the free resources for a pod.

    Extended resources that the node does not advertise are skipped, because DRA may provide them.
    """
    wanted = node_requests(pod) | {"pods": 1}
    for name, amount in sorted(wanted.items()):
        if name not in capacity and may_be_devices(name):
            continue
        if amount and used.get(name, 0) + amount > capacity.get(name, 0):
            message = (
                f"Node didn't have enough resource: {name}, requested: {amount}, "
                f"used: {used.get(name, 0)}, capacity: {capacity.get(name, 0)}"
            )
            return f"OutOf{name}", message
    return None


def _unsuited(pod: Object, node: Object) -> Refusal | None:
    if node_matching.fits_affinity(pod["spec"], node):
        return None
    return _failed(NODE_AFFINITY, "node(s) didn't match Pod's node affinity/selector")


def _without_ports(pod: Object, taken: Iterable[Port]) -> Refusal | None:
    wanted = list(host_ports.of_pod(pod["spec"]))
    if not any(port.excludes(own) for port in taken for own in wanted):
        return None
    return _failed("NodePorts", "node(s) didn't have free ports for the requested pod ports")


def _untolerated(pod: Object, node: Object) -> Refusal | None:
    """Check NoExecute taints. Other taints only matter to the scheduler."""
    tolerations = pod["spec"].get("tolerations") or ()
    if not node_matching.untolerated(tolerations, node, ("NoExecute",)):
        return None
    return _failed("TaintToleration", "node(s) had taints that the pod didn't tolerate")


def _failed(predicate: str, why: str) -> Refusal:
    return predicate, f"Predicate {predicate} failed: {why}"


def resize_refusal(
    pod: Object, used: Mapping[str, int], capacity: Mapping[str, int]
) -> Refusal | None:
    """Return why a resize is infeasible or deferred (KEP-1287), or None."""
    wanted = node_requests(pod)
    for name in ("cpu", "memory"):
        amount, whole = wanted.get(name, 0), capacity.get(name, 0)
        if amount > whole:
            text = f"Node didn't have enough capacity: {name}, requested: {amount}"
            return "Infeasible", f"{text}, capacity: {whole}"
        if used.get(name, 0) + amount > whole:
            text = f"Node didn't have enough resource: {name}, requested: {amount}"
            return "Deferred", f"{text}, used: {used.get(name, 0)}, capacity: {whole}"
    return None
