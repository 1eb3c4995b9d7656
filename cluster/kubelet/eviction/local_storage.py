"""Checks the ephemeral storage limits of emptyDirs, containers and whole pods.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from cluster.kubelet.pods import admission
from cluster.machinery import pod_amounts, quantity
from cluster.machinery.meta import Object

_NAME = "ephemeral-storage"


@dataclass(frozen=True)
class DiskUsage:
    """A pod's disk usage in bytes.

    `volumes` covers each emptyDir, and `containers` covers each container's writable layer and
    logs.
    """

    volumes: Mapping[str, int]
    containers: Mapping[str, int]

    @property
    def total(self) -> int:
        return sum(self.volumes.values()) + sum(self.containers.values())


def violation(pod: Object, used: DiskUsage, *, is_inherited: bool = False) -> tuple[str, str]:
    """Return the eviction signal and message if the pod exceeds a storage limit, or ("", "").

    Releases before 0.5 limited a pod's total only if all its containers had a limit. That rule
    still applies to the pods that `is_inherited` marks, so that an upgrade evicts none.
    """
    checks = {"emptydirfs": _volume, "ephemeralpodfs": _pod, "ephemeralcontainerfs": _container}
    if is_inherited and not all(map(_limit, pod["spec"]["containers"])):
        del checks["ephemeralpodfs"]
    for name, check in checks.items():
        if message := check(pod, used):
            return f"{name}.limit", message
    return "", ""


def has_limits(pod: Object) -> bool:
    """Whether any disk usage could be a `violation`."""
    volumes = pod["spec"].get("volumes") or ()
    has_size_limit = any((each.get("emptyDir") or {}).get("sizeLimit") for each in volumes)
    return has_size_limit or _total_limit(pod) > 0


def _volume(pod: Object, used: DiskUsage) -> str:
    for volume in pod["spec"].get("volumes") or ():
        limit = (volume.get("emptyDir") or {}).get("sizeLimit")
        if limit and 0 < quantity.value(limit) < used.volumes.get(volume["name"], 0):
            return f'Usage of EmptyDir volume "{volume["name"]}" exceeds the limit "{limit}". '
    return ""


def _limit(container: Object) -> int:
    limits = (container.get("resources") or {}).get("limits") or {}
    return quantity.value(limits[_NAME]) if _NAME in limits else 0


def _total_limit(pod: Object) -> int:
    """Return the sum of a pod's limits. As in Kubernetes, a container without one adds nothing."""
    spec = pod["spec"]
    total = pod_amounts.of_containers(spec, lambda each: {_NAME: _limit(each)}).get(_NAME, 0)
    overhead = admission.amounts(spec.get("overhead") or {}).get(_NAME, 0)
    return total + overhead if total else 0


def _pod(pod: Object, used: DiskUsage) -> str:
    total = _total_limit(pod)
    if 0 < total < used.total:
        text = "Pod ephemeral local storage usage exceeds the total limit of containers"
        return f"{text} {binary(total)}. "
    return ""


def binary(amount: int) -> str:
    """Format bytes with a binary suffix: 1048576 is 1Mi."""
    for power, unit in ((40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")):
        if amount and amount % (1 << power) == 0:
            return f"{amount >> power}{unit}"
    return str(amount)


def _container(pod: Object, used: DiskUsage) -> str:
    for container in pod["spec"].get("containers") or ():
        limit, name = _limit(container), container["name"]
        if limit and used.containers.get(name, 0) > limit:
            text = container["resources"]["limits"][_NAME]
            return f'Container {name} exceeded its local ephemeral storage limit "{text}". '
    return ""
