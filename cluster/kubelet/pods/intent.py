"""The kubelet's record of its decisions about one pod. This module performs no I/O.

A runtime reports only that a container runs or has exited. The spec may have changed since the
container started, and an exit code does not show who stopped the container, or why.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum

from cluster.engine.interface.containers import Container

IMMEDIATELY = 0.0
"""The deadline of a kill without a grace period: SIGKILL, with no hook and no SIGTERM."""


class KillReason(StrEnum):
    LIVENESS_PROBE = "LivenessProbe"
    STARTUP_PROBE = "StartupProbe"
    POST_START_HOOK = "PostStartHook"
    IMAGE_CHANGED = "ImageChanged"
    RESIZE = "Resize"
    RESTART_ALL = "RestartAllContainers"
    RESTART = "Restart"
    """The record was lost, but the pod's status shows that a restart was pending."""
    FAULT = "Fault"
    POD_TERMINATION = "PodTermination"


@dataclass(frozen=True, slots=True)
class Attempt:
    """One run of a container. `kill_deadline_s` is the wall time when its grace period expires."""

    image: str
    generation: int = 0
    kill_reason: KillReason | None = None
    kill_deadline_s: float = IMMEDIATELY


@dataclass(frozen=True, slots=True)
class ForcedTermination:
    """A termination that the node initiated, such as an eviction.

    The pod fails with this reason.
    """

    reason: str
    message: str
    grace_s: float


@dataclass(frozen=True, slots=True)
class PodIntent:
    """The decisions about a pod, which are recorded before the kubelet acts on them."""

    attempts: Mapping[tuple[str, int], Attempt] = field(default_factory=dict)
    """Keyed by the container's name and restart count."""
    generation: int = 0
    """Increases whenever the pod must initialize again."""
    deadline_s: float | None = None
    """The wall time when the grace period of a terminating pod expires, for all its containers."""
    forced: ForcedTermination | None = None
    is_inherited: bool = False
    """Whether a release before 0.5 may have started the pod."""

    def attempt(self, container: Container) -> Attempt:
        return self.attempts[container.name, container.attempt]

    def with_attempt(self, name: str, number: int, image: str) -> PodIntent:
        """Record a new attempt in the current generation."""
        attempt = Attempt(image, self.generation)
        return replace(self, attempts={**self.attempts, (name, number): attempt})

    def with_kill(self, container: Container, reason: KillReason, deadline_s: float) -> PodIntent:
        """Record a kill. A repeated kill keeps the earliest deadline and the first reason.

        Only a restart of all containers replaces the reason, because it overrides every policy.
        """
        attempt = self.attempt(container)
        if attempt.kill_reason is not None:
            deadline_s = min(deadline_s, attempt.kill_deadline_s)
            if reason != KillReason.RESTART_ALL:
                reason = attempt.kill_reason
        killed = replace(attempt, kill_reason=reason, kill_deadline_s=deadline_s)
        key = container.name, container.attempt
        return replace(self, attempts={**self.attempts, key: killed})

    def with_deadline(self, deadline_s: float) -> PodIntent:
        """Set the pod's termination deadline, unless the pod has an earlier deadline."""
        if self.deadline_s is not None and self.deadline_s <= deadline_s:
            return self
        return replace(self, deadline_s=deadline_s)

    def with_next_generation(self) -> PodIntent:
        return replace(self, generation=self.generation + 1)


def deadline_after(grace_s: float, now_s: float) -> float:
    """Return the deadline of a grace period that starts now."""
    return now_s + grace_s if grace_s > 0 else IMMEDIATELY
