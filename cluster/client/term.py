"""A leadership term. A leader may write only during its term."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from actors.seams.clock import Clock
from cluster.client.errors import Unreachable
from cluster.machinery.fencing import Fence


class TermOver(Unreachable):
    """The write was not sent because another replica may be the leader by now."""


class Term:
    """Tracks how long this replica is guaranteed to be the leader.

    Each renewal advances the deadline `surely_until_s`, measured from just before the renewal was
    sent. Candidates start their wait only when they observe the renewal, so no other replica can
    lead before the deadline.

    Servers that support fencing also reject requests that arrive after the term, such as a request
    that was in flight while this process was paused.
    """

    def __init__(self, clock: Clock, fence: Fence | None, surely_until_s: float) -> None:
        self._clock, self.surely_until_s = clock, surely_until_s
        self._fence = fence
        self.header = "" if fence is None else str(fence)

    def is_of(self, lease: Mapping[str, Any]) -> bool:
        """Whether the Lease is still held under this leadership term."""
        return self._fence is not None and Fence.of(lease) == self._fence

    @property
    def is_over(self) -> bool:
        return self._clock.now() >= self.surely_until_s

    def end(self) -> None:
        self.surely_until_s = -math.inf

    def check(self) -> None:
        """Raise TermOver if the term has expired."""
        if self.is_over:
            raise TermOver("the lease was not renewed in time: another replica may be the leader")
