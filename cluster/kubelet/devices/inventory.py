"""Tracks the devices of device plugins, and the node's resulting capacity.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

GRACE_S = 300.0
"""How long a disconnected plugin's devices still count as capacity."""


@dataclass
class Devices:
    """The health of each device of one resource."""

    healthy: dict[str, bool] = field(default_factory=dict)
    left_at_s: float | None = None
    """When the plugin disconnected, which made its devices unusable."""


class Inventory:
    """Tracks the devices of each resource.

    Resources that were `known` before a kubelet restart start with no devices.
    """

    def __init__(self, known: Iterable[str] = ()) -> None:
        self._by_resource = {name: Devices() for name in known}

    @property
    def resources(self) -> list[str]:
        return list(self._by_resource)

    def update(self, resource: str, told: Mapping[str, bool]) -> set[str]:
        """Apply a plugin's report and return the devices whose health changed."""
        old = self._by_resource.get(resource, Devices()).healthy
        self._by_resource[resource] = Devices(dict(told))
        return {device for device, healthy in told.items() if old.get(device) != healthy}

    def plugin_left(self, resource: str, now_s: float) -> set[str]:
        """Mark a disconnected plugin's devices unhealthy, and return those that were healthy."""
        found = self._by_resource.setdefault(resource, Devices())
        gone = {device for device, healthy in found.healthy.items() if healthy}
        found.healthy = dict.fromkeys(found.healthy, False)
        found.left_at_s = now_s if found.left_at_s is None else found.left_at_s
        return gone

    def healthy(self, resource: str) -> list[str]:
        known = self._by_resource.get(resource, Devices()).healthy
        return [device for device, healthy in known.items() if healthy]

    def all_healthy(self) -> dict[str, list[str]]:
        return {resource: self.healthy(resource) for resource in self._by_resource}

    def is_healthy(self, resource: str, device: str) -> bool:
        """Whether a device is healthy. Unknown devices are considered healthy."""
        return self._by_resource.get(resource, Devices()).healthy.get(device, True)

    def capacity(self, now_s: float) -> dict[str, str]:
        return {
            name: "0" if _is_gone(found, now_s) else str(len(found.healthy))
            for name, found in self._by_resource.items()
        }

    def allocatable(self) -> dict[str, str]:
        return {name: str(len(self.healthy(name))) for name in self._by_resource}


def _is_gone(found: Devices, now_s: float) -> bool:
    return found.left_at_s is not None and now_s - found.left_at_s > GRACE_S
