"""Helpers for the devices that are allocated to a ResourceClaim."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.machinery.meta import Object


def results(claim: Object) -> Sequence[Object]:
    """Return the claim's allocation results."""
    allocation = (claim.get("status") or {}).get("allocation") or {}
    return (allocation.get("devices") or {}).get("results") or ()


def identity(device: Object) -> tuple[str, ...]:
    """Return a key that is equal for a device's allocation result and its status entry."""
    return tuple(device.get(part) or "" for part in ("driver", "pool", "device", "shareID"))
