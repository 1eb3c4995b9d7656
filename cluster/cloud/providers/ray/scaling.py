"""Decides when a cluster needs another host and when it can release one.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from actors.placement import Machine, same
from cluster.kubelet.allocation import ray_resources
from cluster.kubelet.host import node_object
from cluster.kubelet.pods import admission
from cluster.machinery import meta, node_matching, node_selector
from cluster.machinery.meta import Object

Bundle = dict[str, float]
"""Amounts by Ray resource name."""

_SHAPES_MAX = 50
START_S, SETTLED_S = 900.0, 15.0
"""How long a node may take to start, as in the cluster autoscaler, and then to receive pods."""
_MEMORY_SHARE = 0.7
"""Ray reports only the share of a host's memory that its object store does not use."""
_OVER = ("Succeeded", "Failed")
_MIRROR = "kubernetes.io/config.mirror"


def waiting(pods: Iterable[Object]) -> list[Object]:
    """Return the pods that the scheduler has marked unschedulable."""
    return [pod for pod in pods if _is_unschedulable(pod)]


def _is_unschedulable(pod: Object) -> bool:
    if pod["metadata"].get("deletionTimestamp") or pod["spec"].get("nodeName"):
        return False
    return any(
        (each["type"], each["status"], each.get("reason"))
        == ("PodScheduled", "False", "Unschedulable")
        for each in (pod.get("status") or {}).get("conditions") or ()
    )


def bundle(pod: Object) -> Bundle:
    """Convert a pod's resource requests to a Ray resource bundle.

    The result is never empty, because Ray rejects empty bundles.
    """
    requests = ray_resources.reservable(admission.requests(pod))
    return ray_resources.to_ray({name: n for name, n in requests.items() if n}) or {"CPU": 0.001}


def demand(pods: Iterable[Object], hosts_max: int) -> list[tuple[Bundle, dict[str, str]]]:
    """Return the requests to send to Ray's autoscaler for these unschedulable pods.

    Each request is a (resources, host labels) pair and starts at most one host, so `hosts_max`
    limits their number. Every distinct request is included at least once, so that a request that
    fits no host type does not block the others.
    """
    shapes: dict[str, list[tuple[Bundle, dict[str, str]]]] = {}
    for pod in pods:
        pair = bundle(pod), label_selector(pod)
        shapes.setdefault(repr([sorted(part.items()) for part in pair]), []).append(pair)
    chosen = list(shapes.values())[:_SHAPES_MAX]
    each = max(1, hosts_max // max(1, len(chosen)))
    return [pair for pairs in chosen for pair in pairs[:each]]


def label_selector(pod: Object) -> dict[str, str]:
    """Return the entries of a pod's node selector that are Ray labels, such as the GPU type."""
    wanted = pod["spec"].get("nodeSelector") or {}
    return {name: value for name, value in wanted.items() if name.startswith(ray_resources.PREFIX)}


def helps(labels: Mapping[str, str], pod: Object, volumes: Iterable[Object]) -> bool:
    """Whether a new node with these labels would satisfy the pod's placement constraints."""
    name = "new"
    node = {"metadata": {"name": name, "labels": node_object.labels(name, labels)}}
    needed = [((v["spec"].get("nodeAffinity") or {}).get("required")) for v in volumes]
    return node_matching.fits_affinity(pod["spec"], node) and all(
        node_selector.any_term(each["nodeSelectorTerms"], node) for each in needed if each
    )


def fits(machine: Machine, wanted: Bundle, free: Mapping[str, float] | None = None) -> bool:
    """Return whether a host has the resources in `wanted`.

    `free` holds the host's unused Ray resources, or is None if resources are not shared with Ray.
    """
    if free is None:
        free = {**machine.resources, "memory": machine.resources.get("memory", 0) / _MEMORY_SHARE}
    return all(free.get(name, 0) >= amount for name, amount in wanted.items())


def free_machines(live: Iterable[Machine], used: Iterable[Machine]) -> list[Machine]:
    """Return the live hosts that have no node."""
    taken = list(used)
    free = [machine for machine in live if not any(same(machine, other) for other in taken)]
    return sorted(free, key=lambda each: (each.host, each.address))


def is_idle(pods: Iterable[Object]) -> bool:
    """Whether a node has only per-node pods, such as DaemonSet pods, and can be removed."""
    return all(map(_is_everywhere, pods))


def _is_everywhere(pod: Object) -> bool:
    metadata = pod["metadata"]
    owners = metadata.get("ownerReferences") or ()
    over = (pod.get("status") or {}).get("phase") in _OVER
    mirror = _MIRROR in (metadata.get("annotations") or {})
    return over or mirror or any(owner["kind"] == "DaemonSet" for owner in owners)


def is_new(node: Object, now_s: float) -> bool:
    """Whether a node is still starting, or too new for the scheduler to have used it."""
    ready = meta.condition(node, "Ready") or {}
    created_s = meta.parse_time(node["metadata"]["creationTimestamp"])
    if ready.get("status") != "True":
        return now_s - created_s < START_S
    return now_s - meta.parse_time(ready["lastTransitionTime"]) < SETTLED_S


def settings(given: Mapping[str, Any]) -> float:
    """Return `idleSeconds` from `--cloud-config`. Raises ValueError."""
    if unknown := sorted(set(given) - {"idleSeconds"}):
        raise ValueError(f"{unknown[0]} is not supported here; expected idleSeconds")
    return float(given.get("idleSeconds", 600.0))
