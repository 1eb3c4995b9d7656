"""Tracks the device health that drivers report, and builds the pod status for it.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from cluster.kubelet.devices import claims
from cluster.kubelet.devices.claims import Claim, Device
from cluster.machinery.meta import Object

Key = tuple[str, str, str]
"""(driver, pool, device name)"""

MESSAGE_CHARS_MAX = 1024
_VALID_S = 30.0
_NAMES = ("Unknown", "Healthy", "Unhealthy")


@dataclass(frozen=True)
class Health:
    state: str = "Unknown"
    message: str = ""
    until_s: float = 0.0
    """When the health reverts to unknown, unless the driver reports it again."""


class DeviceHealth:
    """The last reported health of each DRA device. All times must come from the same clock."""

    def __init__(self) -> None:
        self._known: dict[Key, Health] = {}

    def update(self, driver: str, told: Iterable[Any], now_s: float) -> set[Key]:
        """Apply DeviceHealth messages and return the devices whose health changed."""
        changed = set()
        for each in told:
            key = driver, each.device.pool_name, each.device.device_name
            new = _health(each, now_s)
            old = self.get(key, now_s)
            if (old.state, old.message) != (new.state, new.message):
                changed.add(key)
            self._known[key] = new
        return changed

    def forget(self, driver: str) -> set[Key]:
        """Discard the recorded health of all of a driver's devices, and return their keys."""
        gone = {key for key in self._known if key[0] == driver}
        for key in gone:
            del self._known[key]
        return gone

    def get(self, key: Key, now_s: float) -> Health:
        found = self._known.get(key, Health())
        return found if now_s <= found.until_s else Health()


def _health(told: Any, now_s: float) -> Health:
    state = _NAMES[told.health] if told.health < len(_NAMES) else _NAMES[0]
    valid_s = told.health_check_timeout_seconds
    message = told.message
    if len(message) > MESSAGE_CHARS_MAX:
        message = message[: MESSAGE_CHARS_MAX - 3] + "..."
    return Health(state, message, now_s + (valid_s if valid_s > 0 else _VALID_S))


def pods_with(changed: set[Key], known: Iterable[Claim]) -> set[str]:
    """Return the UIDs of the pods that use any of these devices."""
    return {
        uid
        for claim in known
        for driver, devices in claim.drivers.items()
        if any((driver, device.pool, device.name) in changed for device in devices)
        for uid in claim.pods
    }


def status(name: str, claim: Claim, request: str, health: DeviceHealth, now_s: float) -> Object:
    """Build an allocatedResourcesStatus entry. `name` is the claim's name in the pod."""
    told: dict[str, Object] = {}
    for driver, devices in claim.drivers.items():
        for device in devices:
            if claims.is_for(device, request):
                entry = _entry(
                    driver, device, health.get((driver, device.pool, device.name), now_s)
                )
                told.setdefault(entry["resourceID"], entry)
    full = f"claim:{name}/{request}" if request else f"claim:{name}"
    return {"name": full, "resources": list(told.values())}


def _entry(driver: str, device: Device, found: Health) -> Object:
    own = f"{driver}/{device.pool}/{device.name}"
    entry = {"resourceID": device.cdi_ids[0] if device.cdi_ids else own, "health": found.state}
    return entry | ({"message": found.message} if found.message else {})
