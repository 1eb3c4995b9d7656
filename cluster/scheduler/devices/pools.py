"""Reads devices from ResourceSlices, using the latest generation of each pool.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from cluster.machinery import quantity
from cluster.machinery.meta import Object
from cluster.scheduler.columns import Mask, View
from cluster.scheduler.plugins.node_selector import any_term

Identity = tuple[str, str, str]
"""(driver, pool, device)"""
Amounts = Mapping[str, int]
"""Amounts by name, in nano-units."""
Counted = Mapping[tuple[str, ...], int]
"""Amounts by pool counter, in nano-units."""


@dataclass(frozen=True, eq=False)
class Device:
    identity: Identity
    given: Object
    place: Object
    """Where the device is available: its own or its slice's nodeName, nodeSelector or allNodes."""
    consumes: Counted = field(default_factory=dict)
    limits: Counted = field(default_factory=dict)
    """The capacity of all counters in its pool."""
    is_usable: bool = True
    """False if the device's pool is incomplete or contradicts itself."""

    @property
    def driver(self) -> str:
        return self.identity[0]

    def attribute(self, name: str) -> Object | None:
        """Look up an attribute by its qualified name ("driver.example.com/model")."""
        attributes: Object = self.given.get("attributes") or {}
        domain, _, bare = name.rpartition("/")
        found = attributes.get(name)
        if found is None and domain in ("", self.driver):
            found = attributes.get(bare)
        return found

    @property
    def shareable(self) -> bool:
        """Whether several claims can each use part of the device."""
        return bool(self.given.get("allowMultipleAllocations"))

    @property
    def capacity(self) -> Mapping[str, Object]:
        return self.given.get("capacity") or {}


def devices(slices: Iterable[Object]) -> list[Device]:
    """Return all devices, ordered by driver and pool. Pools with binding conditions come last."""
    pools: dict[tuple[str, str], list[Object]] = {}
    for each in slices:
        spec = each["spec"]
        pools.setdefault((spec["driver"], spec["pool"]["name"]), []).append(each)
    listed = [_devices_of(_newest(pools[key])) for key in sorted(pools)]
    listed.sort(key=lambda pool: any(device.given.get("bindingConditions") for device in pool))
    return [device for pool in listed for device in pool]


def _devices_of(slices: Sequence[Object]) -> list[Device]:
    limits, pool = _limits(slices), []
    for each in slices:
        spec = each["spec"]
        for device in spec.get("devices") or ():
            identity = (spec["driver"], spec["pool"]["name"], device["name"])
            place = device if spec.get("perDeviceNodeSelection") else spec
            pool.append(Device(identity, device, place, _consumes(each, device), limits))
    counter_sets = [
        _counter(each, group["name"], "")
        for each in slices
        for group in each["spec"].get("sharedCounters") or ()
    ]
    is_usable = (
        len(slices) == slices[0]["spec"]["pool"].get("resourceSliceCount", 1)
        and len({device.identity for device in pool}) == len(pool)
        and len(set(counter_sets)) == len(counter_sets)
        and all(device.consumes.keys() <= limits.keys() for device in pool)
    )
    return pool if is_usable else [replace(device, is_usable=False) for device in pool]


def _limits(slices: Iterable[Object]) -> Counted:
    """Return the capacity of each shared counter that the slices declare.

    A counter is scoped to the slice that declares it. If that slice has no devices, which is the
    layout after Kubernetes 1.34, the counter is scoped to the whole pool.
    """
    found = {}
    for each in slices:
        for group in each["spec"].get("sharedCounters") or ():
            for name, counter in group["counters"].items():
                found[_counter(each, group["name"], name)] = quantity.parse(counter["value"])
    return found


def _consumes(slice_: Object, device: Object) -> Counted:
    return {
        _counter(slice_, group["counterSet"], name): quantity.parse(counter["value"])
        for group in device.get("consumesCounters") or ()
        for name, counter in group["counters"].items()
    }


def _counter(slice_: Object, group: str, name: str) -> tuple[str, ...]:
    spec = slice_["spec"]
    own = [each["name"] for each in spec.get("sharedCounters") or () if spec.get("devices")]
    where = slice_["metadata"]["name"] if group in own else ""
    return spec["driver"], spec["pool"]["name"], where, group, name


def _newest(slices: Sequence[Object]) -> Sequence[Object]:
    """Return the slices of a pool's latest generation, ordered by name."""
    newest = max(each["spec"]["pool"].get("generation", 0) for each in slices)
    found = [s for s in slices if s["spec"]["pool"].get("generation", 0) == newest]
    return sorted(found, key=lambda each: str(each["metadata"]["name"]))


def usable_on(view: View, place: Object) -> Mask:
    """Return the nodes that can use a device, given its nodeName, nodeSelector or allNodes."""
    if place.get("allNodes"):
        return view.all()
    if place.get("nodeName"):
        return view.named([place["nodeName"]])
    selector = place.get("nodeSelector") or {}
    return any_term(view, selector.get("nodeSelectorTerms") or ())


def by_node(view: View, found: Iterable[Device]) -> list[list[Device]]:
    """Return the devices that each node of the view can use."""
    result: list[list[Device]] = [[] for _ in range(len(view))]
    masks: dict[int, Sequence[int]] = {}
    for device in found:
        key = id(device.place)
        if key not in masks:
            masks[key] = np.flatnonzero(usable_on(view, device.place)).tolist()
        for number in masks[key]:
            result[number].append(device)
    return result
