"""Tracks which thresholds are met and for how long, and derives node conditions. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from cluster.kubelet.eviction.thresholds import CONDITIONS, SignalValue, Threshold

Observations = Mapping[str, SignalValue]


@dataclass(frozen=True)
class Pressure:
    """When each met threshold was first met (`since`), and when each condition last held."""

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

    def conditions(self, now_s: float, transition_s: float) -> frozenset[str]:
        """Return the conditions that held within `transition_s`, which prevents flapping."""
        now = {CONDITIONS[each.signal] for each in self.since}
        recent = {name for name, at_s in self.seen.items() if now_s - at_s < transition_s}
        return frozenset(now | recent)

    def due(self, now_s: float) -> Threshold | None:
        """Return a threshold whose grace period has passed: memory first, and hard before soft."""
        ripe = [each for each, at_s in self.since.items() if now_s - at_s >= each.grace_s]
        order = list(CONDITIONS)
        return min(ripe, key=lambda t: (order.index(t.signal), not t.is_hard), default=None)
