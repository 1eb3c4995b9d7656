"""A backtracking search for devices that satisfy all claims of a pod on one node.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from cluster.machinery.meta import Object
from cluster.scheduler.devices.ledger import Ledger, share
from cluster.scheduler.devices.pools import Amounts, Device
from cluster.scheduler.plugins.tolerations import tolerated

Selects = Callable[[Object, Device], bool]
"""Whether a request or an alternative selects a device, by its class and selectors."""

DEVICES_MAX = 32
"""The API's limit for the devices of one claim."""
STEPS = 20_000
"""The step limit of a search. A request that needs more steps counts as unsatisfiable."""


class TooHard(Exception):
    """The search exceeded its step limit."""


@dataclass(frozen=True)
class ChosenDevice:
    """A device that was chosen for a request.

    `claim` is the index of the claim in the search. `share` is the capacity that the request
    consumes if the device is shared.
    """

    claim: int
    request: str
    device: Device
    admin: bool
    share: Amounts


class Search:
    def __init__(
        self,
        claims: Sequence[Object],
        devices: Sequence[Device],
        ledger: Ledger,
        selects: Selects,
    ) -> None:
        """Prepare a search for devices. `ledger` holds the existing allocations."""
        self._claims, self._devices = claims, devices
        self._ledger, self._selects = ledger.copy(), selects
        self._picked: list[ChosenDevice] = []
        self._steps = 0
        self._requests = [
            (number, request)
            for number, claim in enumerate(claims)
            for request in (claim["spec"].get("devices") or {}).get("requests") or ()
        ]

    def run(self) -> list[ChosenDevice] | None:
        """Return the chosen devices, or None if a claim cannot be satisfied. Raises TooHard."""
        return self._picked if self._request(0) else None

    def _request(self, at: int) -> bool:
        """Try to satisfy the requests from index `at` onwards, and return whether that
        succeeded.

        A request with alternatives uses the first alternative that leads to a solution.
        """
        if at == len(self._requests):
            return True
        number, request = self._requests[at]
        if "exactly" in request:
            return self._exact(at, number, request["name"], request["exactly"])
        return any(
            self._exact(at, number, f"{request['name']}/{each['name']}", each)
            for each in request.get("firstAvailable") or ()
        )

    def _exact(self, at: int, claim: int, name: str, asked: Object) -> bool:
        fitting = [d for d in self._devices if d.is_usable and self._fits(asked, d)]
        room = DEVICES_MAX - sum(picked.claim == claim for picked in self._picked)
        if asked.get("allocationMode") == "All":
            if not all(device.is_usable for device in self._devices):
                return False  # Such a pool may have further matching devices.
            fitting = [d for d in fitting if self._ledger.has_capacity(d, share(d, asked) or {})]
            return 0 < len(fitting) <= room and self._all(at, claim, name, asked, fitting)
        count = int(asked.get("count") or 1)
        tolerable = [device for device in fitting if _tolerates(asked, device)]
        return count <= room and self._some(at, claim, name, asked, tolerable, count)

    def _fits(self, asked: Object, device: Device) -> bool:
        self._steps += 1
        if self._steps > STEPS:
            raise TooHard
        return self._selects(asked, device) and share(device, asked) is not None

    def _all(
        self, at: int, claim: int, name: str, asked: Object, fitting: Sequence[Device]
    ) -> bool:
        done = 0
        for device in fitting:
            if not _tolerates(asked, device) or not self._take(claim, name, asked, device):
                break
            done += 1
        if done == len(fitting) and self._request(at + 1):
            return True
        for _ in range(done):
            self._give_back()
        return False

    def _some(
        self, at: int, claim: int, name: str, asked: Object, left: Sequence[Device], count: int
    ) -> bool:
        if count == 0:
            return self._request(at + 1)
        for position, device in enumerate(left):
            if len(left) - position < count:
                return False
            self._steps += 1
            if self._steps > STEPS:
                raise TooHard
            if self._take(claim, name, asked, device):
                if self._some(at, claim, name, asked, left[position + 1 :], count - 1):
                    return True
                self._give_back()
        return False

    def _take(self, claim: int, name: str, asked: Object, device: Device) -> bool:
        admin, taken = bool(asked.get("adminAccess")), share(device, asked) or {}
        if not admin and not self._ledger.room(device, taken):
            return False
        # Admin access may repeat a device of the pod's other claims, but not of its own claim.
        holders = {picked.claim for picked in self._picked if picked.device is device}
        if not device.shareable and (claim in holders if admin else holders):
            return False
        picked = ChosenDevice(claim, name, device, admin, {} if admin else taken)
        self._picked.append(picked)
        if not admin:
            self._ledger.take(device, picked.share)
        if self._constrained(claim):
            return True
        self._give_back()
        return False

    def _give_back(self) -> None:
        picked = self._picked.pop()
        if not picked.admin:
            self._ledger.give_back(picked.device, picked.share)

    def _constrained(self, claim: int) -> bool:
        """Whether the claim's constraints hold for the devices chosen so far."""
        given = (self._claims[claim]["spec"].get("devices") or {}).get("constraints") or ()
        mine = [picked for picked in self._picked if picked.claim == claim]
        return all(_holds(constraint, mine) for constraint in given)


def _holds(constraint: Object, picked: Iterable[ChosenDevice]) -> bool:
    names = constraint.get("requests") or ()
    meant = [p for p in picked if not names or _named(p.request, names)]
    attribute = constraint.get("matchAttribute") or constraint.get("distinctAttribute")
    if not attribute:
        return True
    values = [p.device.attribute(attribute) for p in meant]
    if any(value is None for value in values):
        return False
    different = len({repr(value) for value in values})
    return different <= 1 if constraint.get("matchAttribute") else different == len(values)


def _named(request: str, names: Sequence[str]) -> bool:
    return request in names or request.partition("/")[0] in names


def _tolerates(asked: Object, device: Device) -> bool:
    given = asked.get("tolerations") or ()
    for taint in device.given.get("taints") or ():
        of = (taint["key"], taint.get("value") or "", taint["effect"])
        if of[2] in ("NoSchedule", "NoExecute") and not tolerated(given, of):
            return False
    return True
