"""Converts between Ray and Kubernetes resource amounts, and plans reservations.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence

from cluster.kubelet.pods import admission, pod_worker
from cluster.machinery import quantity
from cluster.machinery.meta import Object

Amounts = Mapping[str, int]
"""Amounts by Kubernetes resource name: CPU in millicores, memory in bytes, others in units."""

PREFIX = "ray.io/"
GPU = f"{PREFIX}GPU"
NVIDIA_GPU = "nvidia.com/gpu"
"""Another name for `GPU`, on nodes where no device plugin provides this resource."""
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
    """Convert Ray's resources to Kubernetes names and units, rounding down.

    Pseudo-resources that Ray uses as labels, such as "node:IP", are omitted.
    """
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
    """Return the requests that Ray can reserve.

    Resources that Ray does not track, such as disk space and device plugin resources, are omitted.
    """
    built_in = _BUILT_IN.values()
    known = {name: n for name, n in requests.items() if name in built_in or name.startswith(PREFIX)}
    return together([known, {GPU: requests[NVIDIA_GPU]} if NVIDIA_GPU in requests else {}])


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
    """Subtract `over` from `amounts`, and return only the resources with a positive remainder."""
    return {name: left for name, n in amounts.items() if (left := n - over.get(name, 0)) > 0}


def next_release(groups: Mapping[str, Amounts], surplus: Amounts) -> tuple[str, Amounts] | None:
    """Choose the next placement group to release, or return None if there is no surplus.

    Ray cannot shrink a placement group, so the result includes the part of the group that is still
    needed and must first be reserved again. Groups that are entirely surplus are preferred, and
    among them the group that frees the most, which is normally that of the pod that just stopped.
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


def gpus_of_container(
    pod: Object, name: str, gpus: Sequence[str], resources: Sequence[str] = (GPU,)
) -> Sequence[str]:
    """Return the GPUs of a pod that belong to the named container.

    Each sidecar and app container gets its own GPUs. An init container reuses the GPUs of the app
    containers, which have not started yet.
    """

    def gpu_count(container: Object) -> int:
        requests = admission.container_requests(pod, container)
        return sum(requests.get(each, 0) for each in resources)

    first = 0
    sidecars = filter(pod_worker.is_sidecar, pod_worker.init_containers(pod))
    for container in [*sidecars, *pod_worker.app_containers(pod)]:
        if container["name"] == name:
            return gpus[first : first + gpu_count(container)]
        first += gpu_count(container)
    count = sum(gpu_count(c) for c in pod_worker.init_containers(pod) if c["name"] == name)
    return gpus[len(gpus) - count :]


def is_replaced_elsewhere(pod: Object) -> bool:
    """Whether the pod's controller would replace it on any node, without penalty, if it failed."""
    owners = pod["metadata"].get("ownerReferences") or ()
    kinds = ("ReplicaSet", "StatefulSet", "ReplicationController")
    return any(owner.get("controller") and owner["kind"] in kinds for owner in owners)
