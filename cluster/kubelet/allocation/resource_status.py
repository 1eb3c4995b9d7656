"""Builds the resource fields in the status of a pod and its containers.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping

from cluster.kubelet.allocation import resizing
from cluster.kubelet.allocation.resizing import AllocatedResources
from cluster.kubelet.cgroups.resources import is_limited
from cluster.machinery import quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts, add, of_containers


def of_container(name: str, allocated: AllocatedResources | None) -> Object:
    if allocated is None or name not in allocated.given:
        return {}
    given = resizing.own(allocated.given[name])
    found: Object = {"resources": resizing.own(allocated.actual.get(name, given))}
    if given.get("requests"):
        found["allocatedResources"] = dict(given["requests"])
    return found


def of_pod(pod: Object, allocated: AllocatedResources | None) -> Object:
    """Return the pod-level `resources` and `allocatedResources` status fields.

    The spec of `pod` must contain the allocated resources, not the requested ones.
    """
    actual = resizing.with_resources(pod, allocated.actual) if allocated else pod
    limits = _total(actual["spec"], "limits")
    enforced = {
        "requests": _total(actual["spec"], "requests"),
        "limits": {name: text for name, text in limits.items() if is_limited(actual, name)},
    }
    found: Object = {"resources": {part: texts for part, texts in enforced.items() if texts}}
    if given := _total(pod["spec"], "requests"):
        found["allocatedResources"] = given
    return found


def _total(spec: Object, part: str) -> dict[str, str]:
    """Return the total requests or limits, with pod-level values and the overhead."""
    total = of_containers(spec, lambda container: _amounts(_part(container, part)))
    total |= _amounts(_part(spec, part))
    overhead = _amounts(spec.get("overhead") or {})
    add(total, {n: a for n, a in overhead.items() if part == "requests" or n in total})
    return {name: quantity.format(nano, _in_bytes(name)) for name, nano in total.items()}


def _in_bytes(name: str) -> bool:
    return name in ("memory", "ephemeral-storage") or name.startswith("hugepages-")


def _part(of: Object, part: str) -> Mapping[str, str]:
    return (of.get("resources") or {}).get(part) or {}


def _amounts(texts: Mapping[str, str]) -> Amounts:
    return {name: quantity.parse(text) for name, text in texts.items()}
