"""Crash-loop back-off: 10 s doubling up to 300 s, and reset after twice the maximum. Pure.

The rules are those of upstream's kubelet (doBackOff with client-go's flowcontrol.Backoff).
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
    """Return when a container that exited at `ended_at_s` may restart. The first is immediate."""
    if backoff is None or _expired(backoff, ended_at_s, limits):
        return ended_at_s
    return ended_at_s + backoff.delay_s


def after_restart(
    backoff: Backoff | None, ended_at_s: float, now_s: float, limits: Limits
) -> Backoff:
    """Return the back-off after restarting a container that exited at `ended_at_s`."""
    if backoff is None or _expired(backoff, ended_at_s, limits):
        return Backoff(limits.initial_s, now_s)
    return Backoff(min(backoff.delay_s * 2, limits.max_s), now_s)
