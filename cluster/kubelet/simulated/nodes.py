"""Builds the Node objects and statuses of simulated nodes.

A fleet simulates every Node whose `raykube.dev/fleet` label is the fleet's name, regardless of who
created the Node. This module performs no I/O.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from cluster.kubelet.host import node_object
from cluster.kubelet.simulated.behaviour import NodeBehaviour, draw
from cluster.machinery import meta
from cluster.machinery.meta import Object

FLEET = "raykube.dev/fleet"
METRICS_PATH = "metrics.k8s.io/resource-metrics-path"
"""The annotation with a node's metrics path, because a fleet's nodes share one address."""
SHARED_METRICS_PATH = "metrics.raykube.dev/shared-path"
"""The annotation with the path for all nodes at once. See `cluster.metrics.scraper`."""
USAGE_OF_ALL, USAGE_OF_ONE = "/metrics/nodes", "/metrics/nodes/{node}/metrics/resource"
TAINT = {"key": "raykube.dev/simulated", "effect": "NoSchedule"}
ZONE, REGION = "topology.kubernetes.io/zone", "topology.kubernetes.io/region"
CAPACITY = {"cpu": "4", "memory": "32Gi", "pods": "110"}
POD_NETWORK = "10.128.0.0/9"
"""This range lies above the addresses of real pods (see `compose.cluster_spec`)."""
_INFO = {
    "bootID": "simulated",
    "machineID": "simulated",
    "osImage": "simulated",
    "systemUUID": "simulated",
}
_SPARE_ADDRESSES = 3


@dataclass(frozen=True)
class Model:
    """The template for new simulated nodes.

    `zones` are assigned round-robin. If `tainted` is set, only pods that tolerate the taint can run
    on the nodes. `simulate` is the text of the behaviour annotation.
    """

    cpu: str = CAPACITY["cpu"]
    memory: str = CAPACITY["memory"]
    pods: int = int(CAPACITY["pods"])
    zones: Sequence[str] = ()
    labels: Sequence[tuple[str, str]] = ()
    tainted: bool = False
    annotations: Sequence[tuple[str, str]] = ()


def new_nodes(
    count: int, prefix: str, model: Model, fleets: Sequence[str], existing: Iterable[Object]
) -> Iterator[Object]:
    """Yield `count` new Nodes with unused names and pod CIDRs, assigned to fleets round-robin."""
    existing = list(existing)
    taken = {node["metadata"]["name"] for node in existing}
    ranges = _free_ranges(model.pods, existing)
    number = 0
    for index in range(count):
        while (name := f"{prefix}-{number}") in taken:
            number += 1
        taken.add(name)
        zone = model.zones[index % len(model.zones)] if model.zones else ""
        yield _node(name, model, fleets[index % len(fleets)], zone, next(ranges))


def _free_ranges(pods: int, existing: Iterable[Object]) -> Iterator[str]:
    """Yield free CIDRs of at least 256 addresses. Raises ValueError when none is left."""
    size = 1 << max(0, (pods + _SPARE_ADDRESSES - 1).bit_length() - 8)
    cidrs = [(node.get("spec") or {}).get("podCIDR") for node in existing]
    taken = {block for cidr in cidrs if cidr for block in _blocks(cidr)}
    whole = _blocks(POD_NETWORK)
    for first in range(whole.start, whole.stop, size):
        if taken.isdisjoint(range(first, first + size)):
            yield f"{ipaddress.ip_address(first << 8)}/{24 - (size.bit_length() - 1)}"
    raise ValueError(f"no room for more nodes with {pods} pods each in {POD_NETWORK}")


def _blocks(cidr: str) -> range:
    """Return the numbers of the 256-address blocks that a CIDR overlaps."""
    network = ipaddress.ip_network(cidr)
    return range(int(network[0]) >> 8, (int(network[-1]) >> 8) + 1)


def _node(name: str, model: Model, fleet: str, zone: str, pod_cidr: str) -> Object:
    where = {ZONE: zone, REGION: "simulated"} if zone else {}
    labels = node_object.labels(name, {FLEET: fleet, **where, **dict(model.labels)})
    node = node_object.node(name, labels, pod_cidr)
    capacity = {"cpu": model.cpu, "memory": model.memory, "pods": str(model.pods)}
    node["status"] = {"capacity": capacity, "allocatable": capacity}
    if model.tainted:
        node["spec"]["taints"] = [TAINT]
    metrics = {METRICS_PATH: USAGE_OF_ONE.format(node=name), SHARED_METRICS_PATH: USAGE_OF_ALL}
    node["metadata"]["annotations"] = {**metrics, **dict(model.annotations)}
    return node


def boots_until_s(node: Object, own: NodeBehaviour) -> float:
    """Return when a node becomes Ready, based on its creation time."""
    created_s = meta.parse_time(node["metadata"]["creationTimestamp"])
    return created_s + own.boot.at(draw("", "boot", node["metadata"]["name"]))


def status(
    node: Object, own: NodeBehaviour, problem: str, ip: str, port: int, now_s: float
) -> Object:
    """Build a node's status. `problem` is why it is not Ready, or ""."""
    given = node.get("status") or {}
    capacity = given.get("capacity") or CAPACITY
    reported = node_object.status(
        node,
        name=node["metadata"]["name"],
        ips=[ip],
        port=port,
        capacity=capacity,
        runtime="simulated://1",
        info=_INFO,
        now_s=now_s,
    )
    told = node_object.told_by_others(node, ())
    reported["allocatable"] = {**(given.get("allocatable") or capacity), **told}
    said = dict(own.conditions)
    if problem:
        said["Ready"] = "False"
    for condition in reported["conditions"]:
        _say(node, condition, said.get(condition["type"]), problem)
    return reported


def _say(node: Object, condition: Object, value: str | None, problem: str) -> None:
    if value is None or value == condition["status"]:
        return
    old = meta.condition(node, condition["type"]) or {}
    since = condition["lastHeartbeatTime"]
    if old.get("status") == value:
        since = old.get("lastTransitionTime") or since
    condition |= {"status": value, "lastTransitionTime": since}
    is_ready = condition["type"] == "Ready"
    condition["reason"] = "KubeletNotReady" if is_ready else "Simulated"
    condition["message"] = (problem if is_ready else "") or "set by the node's annotation"


def differs(node: Object, reported: Object) -> bool:
    """Whether the Node's stored conditions, resources or endpoints differ from `reported`."""
    shown = node.get("status") or {}
    place = ("addresses", "daemonEndpoints")
    if node_object.is_outdated(node, ()):
        return True
    return any(shown.get(key) != reported[key] for key in place) or any(
        not meta.condition_is(node, condition["type"], condition["status"])
        for condition in reported["conditions"]
    )
