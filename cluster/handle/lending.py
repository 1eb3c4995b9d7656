"""Decides what a Ray task or actor lends to its pods. This module does no I/O.

A caller that holds resources while its pod waits for more can deadlock with other callers. CPUs can
be shared, so a pod that finds none oversubscribes its caller's. Other resources are exclusive.
"""

from __future__ import annotations

import copy
import re
import threading
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace

from cluster.handle import diagnostics
from cluster.kubelet.allocation.ray_resources import (
    GPU,
    NVIDIA_GPU,
    Amounts,
    excess,
    reservable,
    together,
)
from cluster.kubelet.pods import admission
from cluster.machinery import loans, meta, node_matching
from cluster.machinery.meta import Object

_STARTUP_TOLERATIONS = [
    {"key": key, "operator": "Exists", "effect": "NoSchedule"}
    for key in (
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/network-unavailable",
        "node.cloudprovider.kubernetes.io/uninitialized",
    )
]
"""A node can still have these taints just after `up`, when the first pods must already borrow."""
_HOSTNAME = "kubernetes.io/hostname"
_SHORTAGE = re.compile(r"Insufficient ([\w./-]+(?:, [a-z][\w./-]*)*)")


@dataclass(frozen=True)
class Grant:
    """The part of a caller's resources that one pod uses."""

    flow: Hashable
    """The thread or asyncio task that has started the pod."""
    amounts: Amounts
    gpus: tuple[str, ...] = ()


class Account:
    """The resources of one task or actor, and its grants by pod name. It is thread-safe."""

    def __init__(self, held: Amounts, gpus: Sequence[str]) -> None:
        self.held = held
        self._gpus = gpus
        self._grants: dict[str, Grant] = {}
        self._lock = threading.RLock()

    def _unused(self) -> Amounts:
        return excess(self.held, together(grant.amounts for grant in self._grants.values()))

    def lacks(self, needs: Amounts) -> Amounts:
        """Return the exclusive resources that a pod would have to get elsewhere."""
        with self._lock:
            return exclusive(excess(needs, self._offer(needs)))

    def _offer(self, needs: Amounts) -> Amounts:
        unused = self._unused()
        offer = {
            name: min(amount, unused[name]) for name, amount in needs.items() if name in unused
        }
        if offer.get(GPU) != needs.get(GPU):
            return {}  # A pod's GPUs come from one source, which may be on another host.
        if offer.get("cpu") != needs.get("cpu"):
            offer.pop("cpu", None)  # Another host may have enough free CPUs.
        return offer

    def lend(self, pod: str, flow: Hashable, needs: Amounts) -> Grant:
        """Grant the unused resources that a pod needs, which may be none."""
        with self._lock:
            amounts = self._offer(needs)
            taken = {device for grant in self._grants.values() for device in grant.gpus}
            free = [device for device in self._gpus if device not in taken]
            grant = Grant(flow, amounts, tuple(free[: amounts.get(GPU, 0)]))
            if amounts:
                self._grants[pod] = grant
            return grant

    def oversubscribe(self, pod: str, flow: Hashable, cpu: int, limit: int) -> bool:
        """Grant CPUs beyond the caller's share, unless the pod should wait for its siblings.

        The limit keeps an actor with 1,000 concurrent pods from starting all of them. A flow that
        already has a pod is exempt, because that pod is released only after this one has started.
        """
        with self._lock:
            others = [grant for name, grant in self._grants.items() if name != pod]
            lent = sum(grant.amounts.get("cpu", 0) for grant in others)
            is_nested = any(grant.flow == flow for grant in others)
            if lent and lent + cpu > limit and not is_nested:
                return False
            grant = self._grants.get(pod, Grant(flow, {}))
            self._grants[pod] = replace(grant, amounts={**grant.amounts, "cpu": cpu})
            return True

    def is_oversubscribed(self) -> bool:
        with self._lock:
            lent = sum(grant.amounts.get("cpu", 0) for grant in self._grants.values())
        return lent > self.held.get("cpu", 0)

    def out_of_reach(self, flow: Hashable, needs: Amounts) -> set[str]:
        """Return the exclusive resources that would be lacking even without other flows' pods."""
        with self._lock:
            own = [grant.amounts for grant in self._grants.values() if grant.flow == flow]
        return needs.keys() & exclusive(excess(together([needs, *own]), self.held)).keys()

    def take_back(self, pod: str) -> None:
        with self._lock:
            self._grants.pop(pod, None)


def exclusive(amounts: Amounts) -> Amounts:
    return {name: amount for name, amount in amounts.items() if name != "cpu"}


def requests(manifest: Object) -> Amounts:
    """Return a pod's requests, which default to its limits. Invalid pods request nothing."""
    spec = copy.deepcopy(manifest["spec"])
    try:
        for container in [*spec["containers"], *(spec.get("initContainers") or ())]:
            resources = container.get("resources") or {}
            merged = (resources.get("limits") or {}) | (resources.get("requests") or {})
            container["resources"] = {"requests": {name: str(n) for name, n in merged.items()}}
        return excess(admission.requests({"spec": spec}), {})
    except (ValueError, TypeError, AttributeError, KeyError):
        return {}  # The API server explains the mistake.


def by_requested_names(amounts: Amounts, requested: Amounts) -> Amounts:
    """Express lent GPUs with the resource names that the pod uses."""
    if GPU not in amounts:
        return amounts
    gpus = {name: requested.get(name, 0) for name in (GPU, NVIDIA_GPU)}
    return excess({**amounts, **gpus}, {})


def capacity(node: Object) -> Amounts:
    return admission.amounts((node.get("status") or {}).get("capacity") or {})


def is_large_enough(node: Object, requested: Amounts) -> bool:
    return not reservable(excess(requested, capacity(node)))


def suitable_nodes(nodes: Iterable[Object], spec: Object, requested: Amounts) -> list[Object]:
    """Return the nodes that would accept a pod if they were empty."""
    tolerations = [*(spec.get("tolerations") or ()), *_STARTUP_TOLERATIONS]
    return [
        node
        for node in nodes
        if is_large_enough(node, requested)
        and not node["spec"].get("unschedulable")
        and spec.get("nodeName") in (None, "", meta.name(node))
        and node_matching.fits_affinity(spec, node)
        and not node_matching.untolerated(tolerations, node, ("NoSchedule", "NoExecute"))
    ]


def require_node(spec: Object, node: Object) -> Object:
    labels = node["metadata"]["labels"]
    selector = {key: labels[key] for key in (loans.HOST_LABEL, _HOSTNAME)}
    return spec | {"nodeSelector": (spec.get("nodeSelector") or {}) | selector}


def prefer_host(spec: Object, node: Object) -> Object:
    """Add a preference, with which the pod still starts if the host drains in the meantime."""
    host_id = node["metadata"]["labels"][loans.HOST_LABEL]
    expression = {"key": loans.HOST_LABEL, "operator": "In", "values": [host_id]}
    affinity = copy.deepcopy(spec.get("affinity") or {})
    of_nodes = affinity.setdefault("nodeAffinity", {})
    terms = of_nodes.setdefault("preferredDuringSchedulingIgnoredDuringExecution", [])
    terms.append({"weight": 100, "preference": {"matchExpressions": [expression]}})
    return spec | {"affinity": affinity}


def shortages(pod: Object) -> set[str]:
    """Return the resources for which a pod waits, at the scheduler or on its node.

    Kubernetes names them only in messages.
    """
    reports = [meta.condition(pod, "PodScheduled") or {}]
    for status in diagnostics.container_statuses(pod):
        reports.append((status.get("state") or {}).get("waiting") or {})
    text = " ".join(report.get("message", "") for report in reports)
    names = {name for match in _SHORTAGE.findall(text) for name in match.rstrip(".").split(", ")}
    return {GPU if name == NVIDIA_GPU else name for name in names}
