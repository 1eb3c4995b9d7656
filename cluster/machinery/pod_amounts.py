"""Computes the total requests and limits of a pod's containers."""

from __future__ import annotations

from collections.abc import Callable

from cluster.machinery.meta import Object

Amounts = dict[str, int]
"""By name of the resource, in units of the caller's choice."""


def of_containers(spec: Object, of: Callable[[Object], Amounts]) -> Amounts:
    """Return the sum of the containers' resources, or the init phase's peak if that is higher.

    Sidecars count towards both values (KEP-753). The `of` callback must return a container's own
    amounts as a new dict.
    """
    total: Amounts = {}
    for container in spec.get("containers") or ():
        add(total, of(container))
    sidecars: Amounts = {}
    peak: Amounts = {}
    for container in spec.get("initContainers") or ():
        own = of(container)
        if container.get("restartPolicy") == "Always":
            add(total, own)
            add(sidecars, own)
            own = dict(sidecars)
        else:
            add(own, sidecars)
        peak = larger(peak, own)
    return larger(total, peak)


def larger(one: Amounts, other: Amounts) -> Amounts:
    """Return the maximum of each resource."""
    if not other:
        return one
    return {name: max(one.get(name, 0), other.get(name, 0)) for name in one.keys() | other.keys()}


def add(total: Amounts, more: Amounts) -> None:
    """Add `more` to `total` in place."""
    for name, amount in more.items():
        total[name] = total.get(name, 0) + amount
