"""Computes the restart delay of crashing containers (CrashLoopBackOff).

By default, the delay starts at 10 s and doubles up to 300 s. It is reset after a container has run
for twice the maximum. These are the rules of the upstream kubelet (doBackOff with client-go's
flowcontrol.Backoff). This module performs no I/O.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Limits:
    initial_s: float = 10.0
    max_s: float = 300.0


@dataclass(frozen=True)
class Backoff:
    """The current delay and the wall time of the last restart."""

    delay_s: float
    restarted_at_s: float


def _expired(backoff: Backoff, ended_at_s: float, limits: Limits) -> bool:
    return ended_at_s - backoff.restarted_at_s > 2 * limits.max_s


def restart_at_s(backoff: Backoff | None, ended_at_s: float, limits: Limits) -> float:
    """Return the time at which a container that exited at `ended_at_s` may restart.

    The first restart is immediate.
    """
    if backoff is None or _expired(backoff, ended_at_s, limits):
        return ended_at_s
    return ended_at_s + backoff.delay_s


def restart_after_clock_step_s(backoff: Backoff | None, now_s: float) -> float:
    """Return the restart time of a container whose exit is dated in the future.

    The delay counts from the last restart, unless that also happened before the clock was set back.
    """
    if backoff is None or backoff.restarted_at_s > now_s:
        return now_s
    return backoff.restarted_at_s + backoff.delay_s


def after_restart(
    backoff: Backoff | None, ended_at_s: float, now_s: float, limits: Limits
) -> Backoff:
    """Return the back-off after restarting a container that exited at `ended_at_s`."""
    if backoff is None or _expired(backoff, ended_at_s, limits):
        return Backoff(limits.initial_s, now_s)
    return Backoff(min(backoff.delay_s * 2, limits.max_s), now_s)
