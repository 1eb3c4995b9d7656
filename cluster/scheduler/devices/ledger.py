"""Tracks the allocated devices, shared counters and consumed capacity.

This module performs no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

from cluster.machinery import quantity
from cluster.machinery.meta import Object
from cluster.scheduler.devices.pools import Amounts, Device, Identity


class Ledger:
    """Records which devices are allocated and how much of their capacity is consumed.

    A device normally belongs to one claim. A device that allows multiple allocations can belong to
    as many claims as its capacity permits. In both cases, it consumes shared counters only once.
    """

    def __init__(
        self, taken: Iterable[tuple[Identity, Amounts]], published: Iterable[Device]
    ) -> None:
        """Create a ledger from `taken`, the allocated devices and their consumed capacity."""
        self._users: Counter[Identity] = Counter()
        self._spent: Counter[tuple[str, ...]] = Counter()
        known = {device.identity: device for device in published}
        for identity, share in taken:
            device = known.get(identity)
            if device is not None and device.shareable and not share:
                # The device was allocated as a whole, before its driver made it shareable.
                share = {name: quantity.parse(c["value"]) for name, c in device.capacity.items()}
            self._account(identity, device, share, 1)

    def copy(self) -> Ledger:
        new = Ledger((), ())
        new._users, new._spent = self._users.copy(), self._spent.copy()
        return new

    def room(self, device: Device, share: Amounts) -> bool:
        spent = self._spent
        if self._users[device.identity]:
            if not device.shareable:
                return False
        elif any(spent[c] + n > device.limits.get(c, 0) for c, n in device.consumes.items()):
            return False
        return self.has_capacity(device, share)

    def has_capacity(self, device: Device, share: Amounts) -> bool:
        spent, capacity = self._spent, device.capacity
        return all(
            spent[*device.identity, name] + amount <= quantity.parse(capacity[name]["value"])
            for name, amount in share.items()
        )

    def take(self, device: Device, share: Amounts) -> None:
        self._account(device.identity, device, share, 1)

    def give_back(self, device: Device, share: Amounts) -> None:
        self._account(device.identity, device, share, -1)

    def _account(
        self, identity: Identity, device: Device | None, share: Amounts, sign: int
    ) -> None:
        before = self._users[identity]
        self._users[identity] = before + sign
        if device is not None and (before == 0) != (before + sign == 0):
            for counter, amount in device.consumes.items():
                self._spent[counter] += sign * amount
        for name, amount in share.items():
            self._spent[*identity, name] += sign * amount


def share(device: Device, asked: Object) -> Amounts | None:
    """Return the capacity that one allocation consumes, or None if the device has too little.

    This is the requested or default amount, rounded up by the device's policy.
    """
    wanted = (asked.get("capacity") or {}).get("requests") or {}
    if not wanted and not device.shareable:
        return {}
    if any(name not in device.capacity for name in wanted):
        return None
    found = {}
    for name, given in device.capacity.items():
        amount = _rounded(wanted.get(name), given)
        if amount is None or amount > quantity.parse(given["value"]):
            return None
        found[name] = amount
    return found if device.shareable else {}


def _rounded(asked: str | None, given: Mapping[str, Any]) -> int | None:
    """Return the capacity that a request consumes after applying the device's requestPolicy.

    Without a requested amount or a default, the device's entire capacity is consumed.
    """
    policy: Mapping[str, Any] = given.get("requestPolicy") or {}
    if asked is None:
        return quantity.parse(policy.get("default") or given["value"])
    amount, between = quantity.parse(asked), policy.get("validRange") or {}
    if policy.get("validValues"):
        fitting = [v for v in map(quantity.parse, policy["validValues"]) if v >= amount]
        return min(fitting, default=None)
    least = quantity.parse(between.get("min") or "0")
    amount = max(amount, least)
    if between.get("step"):
        step = quantity.parse(between["step"])
        amount = least - (least - amount) // step * step
    if between.get("max") and amount > quantity.parse(between["max"]):
        return None
    return amount
