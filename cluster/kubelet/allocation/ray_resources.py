"""Converts between Ray's resources and a node's, and plans reservations. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from cluster.kubelet.pods import admission, pod_worker
from cluster.machinery import quantity
from cluster.machinery.meta import Object

Amounts = Mapping[str, int]
"""By Kubernetes' names: millicores of cpu, bytes of memory, and whole units of the rest."""

PREFIX = "ray.io/"
GPU = f"{PREFIX}GPU"
_BUILT_IN = {"CPU": "cpu", "memory": "memory"}
_RAY_ONLY = "object_store_memory"
_NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")
_PRECISION = 1e-6
"""Absorbs the error of Ray's floating-point amounts before they are rounded down."""


def extended(resources: Mapping[str, float]) -> dict[str, str]:
    """Return Ray's GPUs and custom resources as `ray.io/NAME`, in whole units."""
    found = from_ray(resources)
    return {name: str(amount) for name, amount in found.items() if "/" in name and amount}


def from_ray(resources: Mapping[str, float]) -> dict[str, int]:
    """Round Ray's amounts down. Labels that Ray keeps as resources ("node:IP") are left out."""
    return {
        _BUILT_IN.get(name, PREFIX + name): int(amount * _scale(name) + _PRECISION)
        for name, amount in resources.items()
        if name != _RAY_ONLY and _NAME.fullmatch(name)
    }


def to_ray(amounts: Amounts) -> dict[str, float]:
    names = {ours: rays for rays, ours in _BUILT_IN.items()}
    found = {names.get(name, name.removeprefix(PREFIX)): n for name, n in amounts.items()}
    return {name: amount / _scale(name) for name, amount in found.items()}


def reservable(requests: Amounts) -> Amounts:
    """Leave out what Ray does not account for, such as disk space and device plugins' devices."""
    built_in = _BUILT_IN.values()
    return {name: n for name, n in requests.items() if name in built_in or name.startswith(PREFIX)}


def _scale(ray_name: str) -> int:
    return 1000 if ray_name == "CPU" else 1


def quantities(amounts: Amounts) -> dict[str, str]:
    """Format amounts for a Node's status."""
    return {name: _quantity(name, amount) for name, amount in amounts.items()}


def _quantity(name: str, amount: int) -> str:
    if name == "memory":
        return f"{amount // 1024}Ki"
    return quantity.canonical(f"{amount}m") if name == "cpu" else str(amount)


def together(parts: Iterable[Amounts]) -> dict[str, int]:
    total: dict[str, int] = {}
    for part in parts:
        for name, amount in part.items():
            total[name] = total.get(name, 0) + amount
    return total


def excess(amounts: Amounts, over: Amounts) -> dict[str, int]:
    """Subtract `over` from `amounts`, and keep the positive results."""
    return {name: left for name, n in amounts.items() if (left := n - over.get(name, 0)) > 0}


def next_release(groups: Mapping[str, Amounts], surplus: Amounts) -> tuple[str, Amounts] | None:
    """Choose the group to release, and the part of it that must be reserved again first.

    Ray cannot shrink a group. Prefer a group that is all surplus, and of those the one that returns
    the most, which is the group of the pod that has just stopped. None: there is no surplus.
    """

    def rank(group: str) -> tuple[bool, float]:
        amounts = groups[group]
        returned = sum(min(amounts.get(name, 0), n) / n for name, n in surplus.items())
        return not excess(amounts, surplus), returned

    useful = [group for group in groups if rank(group)[1]]
    if not useful:
        return None
    best = max(useful, key=rank)
    return best, excess(groups[best], surplus)


def gpus_of_container(pod: Object, name: str, gpus: Sequence[str]) -> Sequence[str]:
    """Divide a pod's GPUs. Sidecars and app containers each get their own; an init container
    reuses those of the app containers, which have not started yet."""
    first = 0
    sidecars = filter(pod_worker.is_sidecar, pod_worker.init_containers(pod))
    for container in [*sidecars, *pod_worker.app_containers(pod)]:
        if container["name"] == name:
            return gpus[first : first + _gpu_count(container)]
        first += _gpu_count(container)
    count = sum(_gpu_count(c) for c in pod_worker.init_containers(pod) if c["name"] == name)
    return gpus[len(gpus) - count :]


def _gpu_count(container: Object) -> int:
    return admission.amounts((container.get("resources") or {}).get("requests") or {}).get(GPU, 0)


def is_replaced_elsewhere(pod: Object) -> bool:
    """Return whether a controller replaces this pod, on any node and at no cost, if it fails."""
    owners = pod["metadata"].get("ownerReferences") or ()
    kinds = ("ReplicaSet", "StatefulSet", "ReplicationController")
    return any(owner.get("controller") and owner["kind"] in kinds for owner in owners)
