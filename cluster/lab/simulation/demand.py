"""The external metric that simulated autoscalers follow."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable

from cluster.machinery.meta import Object

PHASE_S, HIGH, LOW = 20.0, 3, 1


class Demand:
    """The number of pods that the load needs, which alternates between HIGH and LOW."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self.samples: dict[str, list[tuple[float, int]]] = defaultdict(list)
        """By namespace: the time and value of each sample that an autoscaler has read."""

    async def external(self, namespace: str, metric: Object) -> int:
        now_s = self._now()
        pods = LOW if now_s // PHASE_S % 2 else HIGH
        self.samples[namespace].append((now_s, pods))
        return pods * 1000
