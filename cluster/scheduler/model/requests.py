"""Computes the resources that a pod requests from a node. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts, add, larger, of_containers

DEFAULT_CPU_MILLI = 100
DEFAULT_MEMORY_BYTES = 200 * 1024 * 1024
"""The default requests used for scoring, like upstream's GetNonzeroRequests."""
NON_ZERO = {"cpu": DEFAULT_CPU_MILLI, "memory": DEFAULT_MEMORY_BYTES}
NONE: Amounts = {}


def amount(name: str, text: str | int) -> int:
    """Parse a quantity: cpu in millicores, and other resources in bytes or units."""
    return quantity.milli(text) if name == "cpu" else quantity.value(text)


def amounts(texts: Mapping[str, str | int] | None) -> Amounts:
    return {name: amount(name, text) for name, text in texts.items()} if texts else {}


def pod_requests(pod: Object, least: Amounts = NONE) -> Amounts:
    """Return a pod's effective requests, accounting for init containers, sidecars and overhead.

    Pod-level requests take precedence over container requests. `least` provides defaults for
    requests that a container omits.
    """
    spec, status = pod.get("spec") or {}, pod.get("status") or {}
    actual, refused = _of_containers(status), _is_refused(pod)
    for container in spec.get("initContainers") or ():
        if container.get("restartPolicy") != "Always":
            actual.pop(container["name"], None)
    total = of_containers(spec, lambda each: _of_container(each, least, actual, refused))
    if whole := (spec.get("resources") or {}).get("requests"):
        found = _asked_or_actual(whole, _actual(status), refused)
        total |= {name: found.get(name, 0) for name in whole if _for_whole_pods(name)}
    add(total, amounts(spec.get("overhead")))
    return total


def scored_requests(pod: Object, requests: Amounts) -> tuple[Amounts, Amounts]:
    """Return the requests for scoring a pod that is on a node, and one that is being scheduled.

    They differ only for pod-level requests, which kube-scheduler ignores in the second case.
    """
    spec = pod.get("spec") or {}
    if not (spec.get("resources") or {}).get("requests"):
        scored = pod_requests(pod, NON_ZERO)
        return scored, scored
    defaults = {name: value for name, value in NON_ZERO.items() if name not in requests}
    only_containers = {"spec": {**spec, "resources": None}}
    return pod_requests(pod, defaults), pod_requests(only_containers, NON_ZERO)


def _for_whole_pods(name: str) -> bool:
    return name in ("cpu", "memory") or name.startswith("hugepages-")


def _of_container(
    container: Object, least: Amounts, actual: Mapping[str, Amounts], refused: bool
) -> Amounts:
    asked = (container.get("resources") or {}).get("requests")
    found = _asked_or_actual(asked, actual.get(container["name"]) if actual else None, refused)
    return {**least, **found} if least else found


def _asked_or_actual(
    asked: Mapping[str, str] | None, actual: Amounts | None, refused: bool
) -> Amounts:
    """Return the larger of the desired and actual requests during an in-place resize.

    If the resize is infeasible (`refused`), only the actual requests are returned.
    """
    if not actual:
        return amounts(asked)
    return actual if refused else larger(amounts(asked), actual)


def _of_containers(status: Object) -> dict[str, Amounts]:
    kinds = ("containerStatuses", "initContainerStatuses")
    found = {e["name"]: _actual(e) for kind in kinds for e in status.get(kind) or ()}
    return {name: actual for name, actual in found.items() if actual}


def _actual(status: Object) -> Amounts:
    """Return the larger of a pod's or container's actual and allocated requests."""
    if status.get("resources") is None:
        return {}
    has = amounts(status["resources"].get("requests"))
    return larger(has, amounts(status.get("allocatedResources")))


def _is_refused(pod: Object) -> bool:
    return (meta.condition(pod, "PodResizePending") or {}).get("reason") == "Infeasible"
