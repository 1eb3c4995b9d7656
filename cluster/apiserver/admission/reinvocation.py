"""Tracks which mutating webhooks and policies must run again after the object changes."""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field

from cluster.apiserver.admission.chain import Review
from cluster.machinery.codec import json_codec


@dataclass
class ReinvocationState:
    """The reinvocation state of one admission plugin for one write.

    It records the webhooks or policies that allow reinvocation, those that need it, and the object
    as the plugin last left it.
    """

    before: dict[Hashable, None] = field(default_factory=dict)
    again: set[Hashable] = field(default_factory=set)
    output: bytes = b""

    def skips(self, review: Review, who: Hashable) -> bool:
        return review.rounds.second and who not in self.again

    def note(self, review: Review, who: Hashable, *, changed: bool, if_needed: bool) -> None:
        """Record whether the webhook or policy `who` changed the object and allows reinvocation."""
        if changed:
            self.again.update(self.before)
            review.rounds.again = True
        if if_needed:
            self.before[who] = None

    def end(self, review: Review) -> None:
        """Record the object at the end of a round."""
        self.output = _text(review)


def begin(review: Review, plugin: str) -> ReinvocationState:
    """Return a plugin's reinvocation state at the start of a round.

    If another plugin has changed the object since the last round, all eligible webhooks or policies
    are marked for reinvocation.
    """
    invoked: ReinvocationState = review.rounds.kept.setdefault(plugin, ReinvocationState())
    if review.rounds.second and _text(review) != invoked.output:
        invoked.again.update(invoked.before)
    return invoked


def _text(review: Review) -> bytes:
    return b"" if review.new is None else json_codec.encode(review.new)
