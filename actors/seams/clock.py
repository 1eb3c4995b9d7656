"""The clock interface, with monotonic time for durations and wall time for timestamps."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Any, Protocol

_EARLY_S = 0.01


class TimerHandle(Protocol):
    def cancel(self) -> None: ...


class Clock(Protocol):
    """A source of time in seconds. `now` is monotonic, and `wall` may jump."""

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
