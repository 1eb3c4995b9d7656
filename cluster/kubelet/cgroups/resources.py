"""Derives cgroup limits from the requests and limits of pods.

This follows upstream's ResourceConfigForPod and generateLinuxContainerResources. This module
performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from cluster.engine.cgroups.limits import UNLIMITED, Limits, quota_us, shares
from cluster.machinery import qos, quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts, add, of_containers


def pod_path(pod: Object) -> str:
    """Return a pod's cgroup path. Guaranteed pods are directly below kubepods."""
    kind = qos.class_of(pod["spec"])
    middle = "" if kind == "Guaranteed" else f"{kind.lower()}/"
    return f"kubepods/{middle}pod{pod['metadata']['uid']}"


def amounts(texts: Any) -> Amounts:
    """Parse CPU into millicores and memory into bytes, ignoring other resources."""
    found: Amounts = {}
    for name, text in (texts or {}).items():
        if name in ("cpu", "memory"):
            found[name] = quantity.milli(text) if name == "cpu" else quantity.value(text)
    return found


def _of(container: Object, part: str) -> Amounts:
    return amounts((container.get("resources") or {}).get(part))


def _total(pod: Object, part: str) -> Amounts:
    """Return a pod's total requests or limits, with pod-level values and the overhead."""
    spec = pod["spec"]
    found = of_containers(spec, lambda container: _of(container, part))
    found |= amounts((spec.get("resources") or {}).get(part))
    if part == "requests" or found:
        overhead = amounts(spec.get("overhead"))
        add(found, {n: a for n, a in overhead.items() if part == "requests" or n in found})
    return found


def is_limited(pod: Object, name: str) -> bool:
    """Whether a resource is limited at the pod level or in every container of the pod."""
    spec = pod["spec"]
    if name in amounts((spec.get("resources") or {}).get("limits")):
        return True
    containers = [*(spec.get("containers") or ()), *(spec.get("initContainers") or ())]
    return all(_of(container, "limits").get(name) for container in containers)


def pod_limits(pod: Object, pids_max: int = UNLIMITED) -> Limits:
    kind = qos.class_of(pod["spec"])
    cpu = memory = UNLIMITED
    limits = _total(pod, "limits")
    if kind != "BestEffort":
        if is_limited(pod, "cpu"):
            cpu = quota_us(limits.get("cpu", 0))
        if is_limited(pod, "memory"):
            memory = limits.get("memory", 0) or UNLIMITED
    asked = 0 if kind == "BestEffort" else _total(pod, "requests").get("cpu", 0)
    return Limits(
        cpu_shares=shares(asked),
        cpu_quota_us=cpu,
        memory_bytes=memory,
        pids=pids_max,
    )


def burstable_shares(pods: Iterable[Object]) -> int:
    """Return the CPU shares for the total requests of all Burstable pods."""
    burstable = [pod for pod in pods if qos.class_of(pod["spec"]) == "Burstable"]
    return shares(sum(_total(pod, "requests").get("cpu", 0) for pod in burstable))


def node_limits(allocatable: Amounts, pids_max: int = UNLIMITED) -> Limits:
    """Return the limits of the cgroup that contains all pods: the node's allocatable resources."""
    return Limits(
        cpu_shares=shares(allocatable.get("cpu", 0)),
        memory_bytes=allocatable.get("memory", 0) or UNLIMITED,
        pids=pids_max,
    )
