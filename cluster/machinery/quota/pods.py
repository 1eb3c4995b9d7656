"""Computes a pod's effective requests and limits for quota accounting."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

from cluster.machinery import quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts, of_containers

Part = Literal["requests", "limits"]


def amounts(spec: Object, part: Part) -> Amounts:
    """Return a pod's total requests or limits, including overhead and pod-level resources.

    This corresponds to upstream's PodRequests and PodLimits.
    """
    total = of_containers(spec, lambda container: of(container, part)) | of(spec, part)
    for name, amount in _parsed(spec.get("overhead")).items():
        if part == "requests" or name in total:
            total[name] = total.get(name, 0) + amount
    return total


def of(holder: Object, part: Part) -> Amounts:
    """Return the amounts of one container, or the pod-level amounts."""
    return _parsed((holder.get("resources") or {}).get(part))


def _parsed(found: Mapping[str, Any] | None) -> Amounts:
    return {name: quantity.parse(text) for name, text in (found or {}).items()}
