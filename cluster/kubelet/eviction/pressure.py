"""Tracks which thresholds are met and for how long, and derives node conditions.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from cluster.kubelet.eviction.thresholds import CONDITIONS, SignalValue, Threshold

Observations = Mapping[str, SignalValue]


@dataclass(frozen=True)
class Pressure:
    """The history of a node's resource pressure.

    `since` holds the time at which each currently met threshold was first met. `seen` holds the
    time at which each condition was last true.
    """

    since: Mapping[Threshold, float] = field(default_factory=dict)
    seen: Mapping[str, float] = field(default_factory=dict)

    def after(self, found: Observations, thresholds: Sequence[Threshold], now_s: float) -> Pressure:
        met = [
            each
            for each in thresholds
            if each.signal in found and each.is_met(found[each.signal], before=each in self.since)
        ]
        since = {each: self.since.get(each, now_s) for each in met}
        seen = dict(self.seen) | {CONDITIONS[each.signal]: now_s for each in met}
        return Pressure(since, seen)

    def observed(self, threshold: Threshold, now_s: float) -> Pressure:
        """Record that a threshold was met between two passes."""
        return Pressure(self.since, {**self.seen, CONDITIONS[threshold.signal]: now_s})

    def conditions(self, now_s: float, transition_s: float) -> frozenset[str]:
        """Return the conditions that were true in the last `transition_s`, to prevent flapping."""
        now = {CONDITIONS[each.signal] for each in self.since}
        recent = {name for name, at_s in self.seen.items() if now_s - at_s < transition_s}
        return frozenset(now | recent)

    def due(self, now_s: float) -> Threshold | None:
        """Return a met threshold whose grace period has passed, or None.

        Memory thresholds take precedence over others, and hard thresholds over soft ones.
        """
        ripe = [each for each, at_s in self.since.items() if now_s - at_s >= each.grace_s]
        order = list(CONDITIONS)
        return min(ripe, key=lambda t: (order.index(t.signal), not t.is_hard), default=None)
