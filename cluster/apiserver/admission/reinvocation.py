"""Tracks which mutating webhooks and policies must be reinvoked after another's change."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field

from cluster.apiserver.admission.chain import Review
from cluster.machinery.codec import json_codec


@dataclass
class ReinvocationState:
    """For one write and plugin: who may be reinvoked, who must be, and the last output."""

    before: dict[Hashable, None] = field(default_factory=dict)
    again: set[Hashable] = field(default_factory=set)
    output: bytes = b""

    def skips(self, review: Review, who: Hashable) -> bool:
        return review.rounds.second and who not in self.again

    def note(self, review: Review, who: Hashable, *, changed: bool, if_needed: bool) -> None:
        """Record the result of invoking `who`."""
        if changed:
            self.again.update(self.before)
            review.rounds.again = True
        if if_needed:
            self.before[who] = None

    def end(self, review: Review) -> None:
        """Record the object at the end of a round."""
        self.output = _text(review)


def begin(review: Review, plugin: str) -> ReinvocationState:
    """Start a plugin's round. If others have changed the object since, reinvoke all."""
    invoked: ReinvocationState = review.rounds.kept.setdefault(plugin, ReinvocationState())
    if review.rounds.second and _text(review) != invoked.output:
        invoked.again.update(invoked.before)
    return invoked


def _text(review: Review) -> bytes:
    return b"" if review.new is None else json_codec.encode(review.new)
