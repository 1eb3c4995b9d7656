"""Reduces Kubernetes objects to the few fields that the dashboard shows.

This module does no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.kubelet.simulated.nodes import FLEET
from cluster.machinery import meta, quantity, readiness
from cluster.machinery.builtin import node as nodes
from cluster.machinery.builtin import pod as pods
from cluster.machinery.meta import Object
from cluster.machinery.quantity import NANO
from cluster.machinery.quota.pods import amounts

TEXT_MAX = 600


class Pod(NamedTuple):
    key: str
    node: str
    status: str
    healthy: bool
    finished: bool
    cause: str
    restarts: str
    cpu: float
    memory: float
    owner: str
    """The key of the Workload that controls the pod, or an empty string."""
    created_s: float


class Node(NamedTuple):
    key: str
    status: str
    ready: bool
    cause: str
    cpu: float
    memory: float
    pods: float
    component: str
    """The component that runs or simulates the node."""


class Workload(NamedTuple):
    key: str
    """KIND/NAMESPACE/NAME."""
    desired: int
    ready: int
    updated: int | None
    done: bool
    cause: str


class Event(NamedTuple):
    key: str
    about: str
    """KIND/NAMESPACE/NAME, or KIND/NAME for an object without a namespace."""
    is_warning: bool
    reason: str
    message: str
    times: int
    at_s: float


@dataclass
class NodeRequests:
    """The sum of the requests of a node's pods."""

    cpu: float = 0.0
    memory: float = 0.0
    pods: int = 0
    unhealthy: int = 0

    def share_of(self, node: Node) -> float:
        """Return the highest fraction of a node's allocatable CPU, memory or pod slots that is
        requested.
        """
        pairs = (self.cpu, node.cpu), (self.memory, node.memory), (self.pods, node.pods)
        return max((used / total for used, total in pairs if total), default=0.0)


@dataclass
class Objects:
    pods: dict[str, Pod] = field(default_factory=dict)
    nodes: dict[str, Node] = field(default_factory=dict)
    warnings: dict[str, Event] = field(default_factory=dict)
    workloads: dict[str, dict[str, Workload]] = field(default_factory=dict)
    """By resource and key."""

    def all_workloads(self) -> Iterator[Workload]:
        for table in self.workloads.values():
            yield from table.values()

    def requested(self) -> dict[str, NodeRequests]:
        totals: dict[str, NodeRequests] = defaultdict(NodeRequests)
        for each in self.pods.values():
            if each.node and not each.finished:
                total = totals[each.node]
                total.cpu += each.cpu
                total.memory += each.memory
                total.pods += 1
                total.unhealthy += not each.healthy
        return totals

    def newest_warnings(self) -> dict[str, Event]:
        """Return the newest warning about each object."""
        return {each.about: each for each in sorted(self.warnings.values(), key=lambda e: e.at_s)}


def pod(obj: Object) -> Pod:
    status, spec = obj.get("status") or {}, obj["spec"]
    healthy = readiness.pod(obj) and not obj["metadata"].get("deletionTimestamp")
    requests = amounts(spec, "requests")
    cells = pods.row(obj, 0.0)
    return Pod(
        meta.key(obj), spec.get("nodeName", ""), str(cells[2]), healthy,
        status.get("phase") in ("Succeeded", "Failed"),
        "" if healthy else next(filter(None, _pod_causes(obj)), "")[:TEXT_MAX],
        str(cells[3]).partition(" ")[0],
        requests.get("cpu", 0) / NANO, requests.get("memory", 0) / NANO, _owner(obj),
        meta.parse_time(obj["metadata"]["creationTimestamp"]),
    )  # fmt: skip


def _pod_causes(obj: Object) -> Iterator[str]:
    """Yield the possible causes of an unhealthy pod, the most specific first."""
    status = obj.get("status") or {}
    if obj["metadata"].get("deletionTimestamp") and (finalizers := meta.finalizers(obj)):
        yield f"waiting for finalizers: {', '.join(finalizers)}"
    yield status.get("message", "")
    if meta.condition_is(obj, "PodScheduled", "False"):
        yield (meta.condition(obj, "PodScheduled") or {}).get("message", "")
    if not obj["spec"].get("nodeName"):
        yield f'waiting for the scheduler "{obj["spec"].get("schedulerName", "default-scheduler")}"'
    for container in containers(obj):
        state = container.get("state") or {}
        last = state.get("terminated") or (container.get("lastState") or {}).get("terminated") or {}
        if last.get("exitCode") and "running" not in state:
            yield f"container {container['name']}: {state_text({'terminated': last})}"
        if message := (state.get("waiting") or {}).get("message"):
            yield f"container {container['name']}: {message}"


def containers(obj: Object) -> list[Object]:
    """Return the statuses of a pod's init containers and containers."""
    status = obj.get("status") or {}
    return [*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())]


def state_text(state: Object) -> str:
    """Describe the state of a container."""
    if (exited := state.get("terminated")) is not None:
        text = f"exited with code {exited.get('exitCode', 0)} ({exited.get('reason', 'no reason')})"
        return ": ".join(filter(None, (text, exited.get("message"))))
    if (waiting := state.get("waiting")) is not None:
        return ": ".join(filter(None, (waiting.get("reason", "waiting"), waiting.get("message"))))
    return "running" if "running" in state else ""


def _owner(obj: Object) -> str:
    if (owner := meta.controller_of(obj)) is None:
        return ""
    kind, name = owner["kind"], owner["name"]
    template = (obj["metadata"].get("labels") or {}).get("pod-template-hash")
    if kind == "ReplicaSet" and template:
        kind, name = "Deployment", name.removesuffix(f"-{template}")
    return f"{kind}/{meta.namespace(obj)}/{name}"


def node(obj: Object) -> Node:
    allocatable = (obj.get("status") or {}).get("allocatable") or {}
    cpu, memory, slots = (
        quantity.parse(allocatable.get(name, 0)) / NANO for name in ("cpu", "memory", "pods")
    )
    ready = meta.condition_is(obj, "Ready")
    cause = "" if ready else (meta.condition(obj, "Ready") or {}).get("message", "")
    component = (obj["metadata"].get("labels") or {}).get(FLEET) or meta.name(obj)
    status = str(nodes.row(obj, 0.0)[1])
    return Node(meta.name(obj), status, ready, cause[:TEXT_MAX], cpu, memory, slots, component)


def workload(kind: str, obj: Object) -> Workload:
    """Extract the displayed fields of a Deployment, StatefulSet, DaemonSet or Job."""
    spec, status = obj["spec"], obj.get("status") or {}
    updated: int | None = None
    if kind == "Job":
        desired, ready = spec.get("completions", 1), status.get("succeeded", 0)
    elif kind == "DaemonSet":
        desired, ready = status.get("desiredNumberScheduled", 0), status.get("numberReady", 0)
        updated = status.get("updatedNumberScheduled", 0)
    else:
        desired, ready = spec.get("replicas", 1), status.get("readyReplicas", 0)
        updated = status.get("updatedReplicas", 0)
    is_ready = readiness.TESTS[f"{kind}.{'batch' if kind == 'Job' else 'apps'}"]
    bad = {"ReplicaFailure": "True", "Failed": "True", "Suspended": "True", "Progressing": "False"}
    conditions = status.get("conditions") or ()
    causes = (c.get("message", "") for c in conditions if bad.get(c.get("type")) == c.get("status"))
    cause = "; ".join(filter(None, causes))[:TEXT_MAX]
    return Workload(f"{kind}/{meta.key(obj)}", desired, ready, updated, is_ready(obj), cause)


def event(obj: Object) -> Event:
    about, series = obj.get("involvedObject") or {}, obj.get("series") or {}
    moment = series.get("lastObservedTime") or obj.get("lastTimestamp") or obj.get("eventTime")
    return Event(
        meta.key(obj),
        "/".join(filter(None, (about.get(part) for part in ("kind", "namespace", "name")))),
        obj.get("type") == "Warning", obj.get("reason", "")[:TEXT_MAX],
        obj.get("message", "")[:TEXT_MAX], series.get("count") or obj.get("count") or 1,
        meta.parse_time(moment or obj["metadata"]["creationTimestamp"]),
    )  # fmt: skip
