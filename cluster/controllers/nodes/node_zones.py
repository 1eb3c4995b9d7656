"""Per-zone rate limits for evicting pods from unready nodes.

When many nodes are unreachable at the same time, a network failure is more likely than node
failures. Evicted pods might then still be running, and would have no other node to run on.
This module does no I/O.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable

from cluster.machinery import meta
from cluster.machinery.meta import Object

Zone = tuple[str, str]

# Upstream's --node-eviction-rate, --secondary-node-eviction-rate and their thresholds.
NODES_PER_S, NODES_PER_S_IF_UNHEALTHY = 0.1, 0.01
UNHEALTHY_FRACTION, UNHEALTHY_MIN = 0.55, 3
SMALL_ZONE = 50
COUNTED_FOR_S = 1.0
EXCLUDED = "node.kubernetes.io/exclude-disruption"


def zone_of(node: Object) -> Zone:
    labels = node["metadata"].get("labels") or {}
    region, zone = (
        labels.get(f"failure-domain.beta.kubernetes.io/{name}")
        or labels.get(f"topology.kubernetes.io/{name}", "")
        for name in ("region", "zone")
    )
    return region, zone


def nodes_per_s(ready: int, not_ready: int) -> float:
    """Return a zone's eviction rate in nodes per second.

    The rate drops if many nodes are unready.
    """
    size = ready + not_ready
    if not ready or not_ready < UNHEALTHY_MIN or not_ready / size < UNHEALTHY_FRACTION:
        return NODES_PER_S
    return NODES_PER_S_IF_UNHEALTHY if size > SMALL_ZONE else 0.0


class Evictions:
    """Rate-limits evictions by allowing them for one node at a time."""

    def __init__(self) -> None:
        self._counted_s = float("-inf")
        self._ready: Counter[Zone] = Counter()
        self._not_ready: Counter[Zone] = Counter()
        self._last_s: dict[Zone, float] = {}

    def count(self, nodes: Callable[[], Iterable[Object]], now_s: float) -> None:
        if now_s - self._counted_s < COUNTED_FOR_S:
            return
        self._counted_s = now_s
        self._ready.clear()
        self._not_ready.clear()
        for node in nodes():
            if EXCLUDED in (node["metadata"].get("labels") or {}):
                continue
            ready = meta.condition_is(node, "Ready", "True")
            (self._ready if ready else self._not_ready)[zone_of(node)] += 1

    @property
    def stopped(self) -> bool:
        """Whether evictions are suspended because no node is ready, which suggests a control plane
        fault.
        """
        return not self._ready

    def grant(self, node: Object, now_s: float) -> bool:
        zone = zone_of(node)
        rate = nodes_per_s(self._ready[zone], self._not_ready[zone])
        waited_s = now_s - self._last_s.get(zone, float("-inf"))
        if self.stopped or rate == 0 or waited_s * rate < 1:
            return False
        self._last_s[zone] = now_s
        return True
