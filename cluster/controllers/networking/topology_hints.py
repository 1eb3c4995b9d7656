"""Computes zone hints for `topology-mode: Auto`, in proportion to each zone's CPU.

As in upstream, an endpoint serves its own zone unless another zone would have too few endpoints.
This module does no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import ceil

from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object

MODES = ("service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode")
"""The first annotation is deprecated, but has precedence."""
_LEAST = 1 / 1.2
"""A zone's endpoints may be overloaded by at most 20 %."""
_CONTROL_PLANE = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")


class NoHints(Exception):
    """Zone hints cannot be assigned, so all zones use all endpoints.

    The message gives the reason.
    """


def is_auto(service: Object) -> bool:
    found = service["metadata"].get("annotations") or {}
    return next((found[mode] for mode in MODES if mode in found), "") in ("Auto", "auto")


def shares(nodes: Iterable[Object]) -> dict[str, float]:
    """Return each zone's share of the allocatable CPU of ready nodes."""
    cores: Counter[str] = Counter()
    for node in nodes:
        if _counts(node):
            allocatable = (node.get("status") or {}).get("allocatable") or {}
            milli = quantity.milli(allocatable.get("cpu") or 0)
            if not milli or not meta.zone(node):
                raise NoHints("a node has no zone or no allocatable CPU")
            cores[meta.zone(node)] += milli
    if len(cores) < 2:
        raise NoHints("all ready nodes are in one zone")
    return {zone: count / cores.total() for zone, count in cores.items()}


def _counts(node: Object) -> bool:
    labels = node["metadata"].get("labels") or {}
    return meta.condition_is(node, "Ready") and not any(each in labels for each in _CONTROL_PLANE)


def given(zones: Sequence[str], share: Mapping[str, float]) -> list[str]:
    """Return the hinted zone of each endpoint. `zones` holds the endpoints' actual zones."""
    wanted = _wanted(zones, share)
    have, hints = Counter(zones), list(zones)
    for giver, taker in _moves({zone: have[zone] - count for zone, count in wanted.items()}):
        first = next(at for at, zone in enumerate(zones) if zone == hints[at] == giver)
        hints[first] = taker
    return hints


def _wanted(zones: Sequence[str], share: Mapping[str, float]) -> dict[str, float]:
    """Return the desired number of endpoints for each zone."""
    if not all(zones):
        raise NoHints("an endpoint is on a node without a zone")
    even = {zone: part * len(zones) for zone, part in share.items()}
    least = {zone: ceil(count * _LEAST) for zone, count in even.items()}
    if sum(least.values()) > len(zones):
        raise NoHints(f"too few endpoints ({len(zones)}) for {len(share)} zones")
    return {zone: max(count, least[zone]) for zone, count in even.items()}


def _moves(surplus: dict[str, float]) -> Iterator[tuple[str, str]]:
    """Yield (from, to) zone pairs that move endpoints from the largest surplus to the largest
    deficit.

    Stops when another move would not improve the balance.
    """
    while True:
        giver, taker = max(surplus, key=surplus.__getitem__), min(surplus, key=surplus.__getitem__)
        more, less = surplus[giver], -surplus[taker]
        if max(more, less) < 1 or min(more, less) < 0.5:
            return
        yield giver, taker
        surplus[giver] -= 1
        surplus[taker] += 1
