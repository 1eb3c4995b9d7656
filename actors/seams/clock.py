"""The clock interface, with monotonic time for durations and wall time for timestamps."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Protocol

_EARLY_S = 0.01
JUMP_S = 2.0
"""A smaller change between wall time and monotonic time is drift."""
JUMP_CHECK_S = 10.0
"""A `WallTimer` notices a jump of the wall clock within this time."""
TOLERATED_SKEW_S = 300.0
"""How far the clocks of a cluster's hosts may differ."""


class TimerHandle(Protocol):
    def cancel(self) -> None: ...


class Clock(Protocol):
    """A source of time in seconds. `now` is monotonic, and `wall` may jump.

    Monotonic time and its timers stop while the host is suspended. To wait for a date, use
    `WallTimer` or `sleep_until`.
    """

    def now(self) -> float: ...

    def wall(self) -> float: ...

    async def sleep(self, delay_s: float) -> None: ...

    def call_later(self, delay_s: float, callback: Callable[..., Any], *args: Any) -> TimerHandle:
        """Call `callback(*args)` on the running loop after `delay_s`."""
        ...


class SystemClock:
    def now(self) -> float:
        return time.monotonic()

    def wall(self) -> float:
        return time.time()

    async def sleep(self, delay_s: float) -> None:
        await asyncio.sleep(delay_s)

    def call_later(self, delay_s: float, callback: Callable[..., Any], *args: Any) -> TimerHandle:
        return asyncio.get_running_loop().call_later(delay_s, callback, *args)


def until_tick_s(now_s: float, period_s: float) -> float:
    """Return the time until the next multiple of the period.

    A timer can fire slightly early, so a tick that is imminent counts as the current one.
    """
    early_s = min(_EARLY_S, period_s / 10)
    return period_s - (now_s + early_s) % period_s + early_s


async def next_tick(clock: Clock, period_s: float) -> None:
    """Sleep until the clock's next multiple of the period.

    Waking up costs more than most periodic checks. The processes of a host share their clock, so
    loops that wait in this way wake up together.
    """
    await clock.sleep(until_tick_s(clock.now(), period_s))


class JumpDetector:
    """Detects that the wall clock was set, or that the host was suspended."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._offset_s = clock.wall() - clock.now()

    def has_jumped(self) -> bool:
        """Return whether the wall clock has jumped, in either direction, since the last call."""
        previous_s = self._offset_s
        self._offset_s = self._clock.wall() - self._clock.now()
        return abs(self._offset_s - previous_s) > JUMP_S


class WallTimer:
    """Calls `callback` once: at the wall time `due_s`, or earlier if the wall clock jumps.

    A deadline that was derived from the old time may be wrong after a jump, so the owner must
    compute it again. With an infinite `due_s`, the timer waits only for a jump.
    """

    def __init__(self, clock: Clock, due_s: float, callback: Callable[[], object]) -> None:
        self._clock = clock
        self._due_s = due_s
        self._callback = callback
        self._jumps = JumpDetector(clock)
        self._timer = self._schedule()

    def cancel(self) -> None:
        self._timer.cancel()

    def _schedule(self) -> TimerHandle:
        left_s = max(0.0, self._due_s - self._clock.wall())
        if left_s <= JUMP_CHECK_S:
            return self._clock.call_later(left_s, self._callback)
        return self._clock.call_later(until_tick_s(self._clock.now(), JUMP_CHECK_S), self._check)

    def _check(self) -> None:
        if self._jumps.has_jumped():
            self._callback()
        else:
            self._timer = self._schedule()


async def sleep_until(clock: Clock, due_s: float) -> bool:
    """Sleep until a wall time. Return False if the clock has jumped and that time has not come."""
    woken = asyncio.Event()
    timer = WallTimer(clock, due_s, woken.set)
    try:
        await woken.wait()
    finally:
        timer.cancel()
    return due_s - clock.wall() <= _EARLY_S
