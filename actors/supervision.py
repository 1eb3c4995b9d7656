"""Decides when to restart an actor, and when to kill an unresponsive one.

Restarts use exponential back-off, whereas Ray would restart a crashing actor 1.6 times a second
forever. An actor that stops responding to probes is killed, because Ray does not detect a paused
actor. This module does no I/O.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from actors.backoff import exponential_s


class Phase(StrEnum):
    STARTING = "starting"
    RUNNING = "running"
    WAITING = "waiting"  # In back-off, or held down on purpose.
    AWAY = "away"  # The actor's host is not in the Ray cluster.
    STOPPED = "stopped"


@dataclass(frozen=True)
class Policy:
    """The timeouts and back-off for supervising actors.

    `start_timeout_s` limits the startup time, and `silence_max_s` limits the time without a
    response to probes. Time that the actor spends waiting for a CPU does not count towards either
    limit.
    """

    first_delay_s: float = 0.1
    delay_max_s: float = 30.0
    forgiven_after_s: float = 60.0
    start_timeout_s: float = 60.0
    probe_period_s: float = 1.0
    probe_timeout_s: float = 5.0
    silence_max_s: float = 15.0
    look_for_machine_s: float = 1.0


@dataclass
class SupervisionState:
    """The supervision state of one actor: its phase and its recent failures."""

    policy: Policy
    phase: Phase = Phase.STOPPED
    restarts: int = 0
    failures_in_a_row: int = 0
    silent_s: float = 0.0
    running_since: float = 0.0
    held_until: float = 0.0
    last_error: str = ""

    def starting(self) -> None:
        """Record an attempt to start the actor.

        If the actor's host is unavailable, its phase remains AWAY instead of becoming STARTING.
        """
        self.phase = Phase.AWAY if self.phase is Phase.AWAY else Phase.STARTING
        self.silent_s = 0.0

    def started(self, now: float) -> None:
        self.phase = Phase.RUNNING
        self.running_since = now

    def exited(self, now: float, error: str, *, requested: bool = False) -> float:
        """Record an exit, and return the delay before the next start."""
        ran_long = now - self.running_since >= self.policy.forgiven_after_s
        if requested or (self.phase is Phase.RUNNING and ran_long):
            self.failures_in_a_row = 0
        self.phase = Phase.WAITING
        self.restarts += 1
        self.failures_in_a_row += 1
        self.last_error = error
        backoff_s = exponential_s(
            self.failures_in_a_row, self.policy.first_delay_s, self.policy.delay_max_s
        )
        return max(backoff_s, self.held_until - now)

    def missed(self, error: str) -> float:
        """Record that the actor's host is missing, and return a fixed delay before the next
        attempt.
        """
        self.phase = Phase.AWAY
        self.last_error = error
        return self.policy.look_for_machine_s

    def probed(self, answered: bool, took_s: float = 0.0, starved_s: float = 0.0) -> bool:
        """Record a probe, and return whether the actor must be killed for not responding.

        `starved_s` is the part of `took_s` in which the actor waited for a CPU.
        """
        self.silent_s = 0.0 if answered else self.silent_s + max(0.0, took_s - starved_s)
        return self.silent_s >= self.policy.silence_max_s

    def hold(self, until: float) -> None:
        """Prevent a restart before `until`. Fault injection uses this to keep an actor down."""
        self.held_until = until

    def stopped(self) -> None:
        self.phase = Phase.STOPPED
