"""Evaluates CEL device selectors. This module performs no I/O."""

from __future__ import annotations

from typing import Any

from cluster.machinery.cel import CelError, Meter
from cluster.machinery.cel.library import quantities, versions
from cluster.machinery.device_expressions import MAX_COST, compiled
from cluster.machinery.meta import Object
from cluster.scheduler.devices.pools import Device


class Domains(dict[str, Any]):
    """A CEL map keyed by domain, which returns an empty map for an unknown domain."""

    def __contains__(self, key: object) -> bool:
        return isinstance(key, str)

    def __missing__(self, key: str) -> Object:
        return {}


def selects(expression: str, device: Device) -> bool:
    """Evaluate a CEL selector for a device.

    Raises CelError if the evaluation fails or the result is not a boolean.
    """
    answer = compiled(expression).evaluate({"device": described(device)}, Meter(MAX_COST))
    if not isinstance(answer, bool):
        raise CelError(f"CEL expression must return bool: {expression}")
    return answer


def described(device: Device) -> Object:
    """Build the CEL variable `device`. Unqualified names are placed in the driver's domain."""
    return {
        "driver": device.driver,
        "attributes": _by_domain(device, "attributes", _attribute),
        "capacity": _by_domain(device, "capacity", _quantity),
        "allowMultipleAllocations": bool(device.given.get("allowMultipleAllocations")),
    }


def _by_domain(device: Device, kind: str, read: Any) -> Domains:
    found = Domains()
    for name, value in (device.given.get(kind) or {}).items():
        domain, _, bare = name.rpartition("/")
        found.setdefault(domain or device.driver, {})[bare] = read(value)
    return found


def _attribute(value: Object) -> Any:
    if "version" in value:
        return versions.parse(value["version"])
    return next(iter(value.values()))


def _quantity(value: Object) -> Any:
    return quantities.parse(value["value"])
