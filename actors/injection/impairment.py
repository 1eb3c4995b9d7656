"""The delay, loss and bandwidth of an impaired link."""

from __future__ import annotations

import random
from collections.abc import Hashable
from dataclasses import dataclass, field


@dataclass(frozen=True, eq=False, kw_only=True)
class Impairment:
    """The delay, loss and bandwidth limit that apply to both directions of a link.

    Traffic is queued per lane, for example per direction, and each lane has the full bandwidth.
    """

    cut: bool = False
    delay_s: float = 0.0
    jitter_s: float = 0.0
    loss: float = 0.0
    """The share of packets or segments that are lost."""
    bytes_per_s: float = 0.0
    """The bandwidth of each lane. 0 means unlimited."""
    _free_s: dict[Hashable, float] = field(default_factory=dict, init=False)
    """For each lane, the time at which its queue will be empty."""

    def latency_s(self, randomness: random.Random) -> float:
        return self.delay_s + randomness.uniform(0.0, self.jitter_s)

    def backlog_s(self, lane: Hashable, now_s: float) -> float:
        """Return the seconds needed to transmit the data already queued in one direction of the
        link.
        """
        return max(0.0, self._free_s.get(lane, now_s) - now_s)

    def queue(self, size_bytes: int, lane: Hashable, now_s: float) -> float:
        """Queue bytes in one direction of the link, and return the seconds until they are sent."""
        if not self.bytes_per_s:
            return 0.0
        wait_s = self.backlog_s(lane, now_s) + size_bytes / self.bytes_per_s
        self._free_s[lane] = now_s + wait_s
        return wait_s
