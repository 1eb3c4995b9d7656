"""What a broken link does to the data on it."""

from __future__ import annotations

import random
from collections.abc import Hashable
from dataclasses import dataclass, field


@dataclass(frozen=True, eq=False, kw_only=True)
class Impairment:
    """Each way. A lane is what has the bandwidth to itself, such as one direction."""

    cut: bool = False
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    """The share of pieces that are lost."""
    bytes_per_s: float = 0.0
    """Of each lane. 0: as many as it carries."""
    _free_s: dict[Hashable, float] = field(default_factory=dict, init=False)
    """By lane: when all that was sent has passed."""

    def latency_s(self, randomness: random.Random) -> float:
        return self.delay_s + randomness.uniform(0.0, self.jitter_s)

    def backlog_s(self, lane: Hashable, now_s: float) -> float:
        """The seconds until all that was sent has passed."""
        return max(0.0, self._free_s.get(lane, now_s) - now_s)

    def queue(self, size_bytes: int, lane: Hashable, now_s: float) -> float:
        """The seconds until these bytes have passed, behind those that were sent before."""
        if not self.bytes_per_s:
            return 0.0
        wait_s = self.backlog_s(lane, now_s) + size_bytes / self.bytes_per_s
        self._free_s[lane] = now_s + wait_s
        return wait_s
