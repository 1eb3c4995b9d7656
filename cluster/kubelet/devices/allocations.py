"""Chooses which of a device plugin's devices to allocate to each container.

This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field

from cluster.kubelet.devices import claims
from cluster.machinery import quantity
from cluster.machinery.extended_resources import is_extended
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Allocation:
    """The devices of one resource that a container was given, with the settings that they need."""

    resource: str
    devices: Sequence[str]
    env: Mapping[str, str] = field(default_factory=dict)
    mounts: Sequence[Object] = ()
    """Mounts and device nodes use the format of CDI's containerEdits."""
    nodes: Sequence[Object] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)
    cdi_ids: Sequence[str] = ()

    def to_dict(self) -> Object:
        return asdict(self)


@dataclass(frozen=True)
class Step:
    """A container's request for one resource.

    `reusable` holds the devices of earlier init containers, which this container may reuse.
    """

    container: str
    resource: str
    amount: int
    reusable: Collection[str]


Given = Mapping[str, Sequence[Allocation]]
"""A pod's allocations by container name."""


def amounts(pod: Object, container: Object) -> dict[str, int]:
    """Return the extended resources that a container requests from device plugins.

    Resources that are provided through a DRA ResourceClaim are excluded.
    """
    claimed = {resource for resource, _ in claims.extended(pod, container)}
    limits = (container.get("resources") or {}).get("limits") or {}
    return {
        name: amount
        for name, text in limits.items()
        if is_extended(name) and name not in claimed and (amount := quantity.value(text)) > 0
    }


def next_step(pod: Object, given: Given, known: Collection[str]) -> Step | None:
    """Return the pod's next unallocated request for a `known` resource, or None if done.

    Later containers reuse the devices of init containers, but not the devices of sidecars.
    """
    reusable: dict[str, set[str]] = defaultdict(set)
    spec = pod["spec"]
    first = spec.get("initContainers") or []
    for container in [*first, *(spec.get("containers") or ())]:
        name = container["name"]
        own = {each.resource: set(each.devices) for each in given.get(name, ())}
        ends_first = container in first and container.get("restartPolicy") != "Always"
        for resource, amount in amounts(pod, container).items():
            if resource not in known:
                continue
            if resource not in own:
                return Step(name, resource, amount, frozenset(reusable[resource]))
            if ends_first:
                reusable[resource] |= own[resource]
            else:
                reusable[resource] -= own[resource]
    return None


def candidates(step: Step, healthy: Collection[str], used: Collection[str]) -> list[str]:
    """Return the devices that can satisfy a request.

    If there are too few, raise ValueError with the upstream kubelet's message.
    """
    if not healthy:
        text = "no healthy devices present; cannot allocate unhealthy devices"
        raise ValueError(f"{text} {step.resource}")
    free = [device for device in healthy if device not in used]
    again = [device for device in step.reusable if device in healthy]
    if len(free) + len(again) < step.amount:
        raise ValueError(
            f"requested number of devices unavailable for {step.resource}."
            f" Requested: {step.amount - len(again)}, Available: {len(free)}"
        )
    return [*sorted(again), *sorted(free)]


def must_have(step: Step, found: Sequence[str]) -> list[str]:
    """Return the devices in `found` that the container must reuse from earlier init containers."""
    return [device for device in found if device in step.reusable][: step.amount]


def choose(step: Step, found: Sequence[str], preferred: Iterable[str]) -> list[str]:
    """Choose devices for a request: reusable devices first, then the plugin's preferred ones."""
    first = must_have(step, found)
    ordered = dict.fromkeys([*first, *(each for each in preferred if each in found), *found])
    return list(ordered)[: step.amount]
