"""Timeouts for requests that are not long-running."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable
from contextvars import ContextVar
from typing import TypeVar

from actors.seams.clock import Clock, TimerHandle
from cluster.http.messages import Request
from cluster.machinery import durations, status

REQUEST_TIMEOUT_S = 60.0
T = TypeVar("T")
DUE_S = ContextVar("deadline", default=math.inf)
"""The deadline of the current request, on the monotonic clock."""


class Deadlines:
    """Cancels requests that exceed their timeout.

    All requests share one timer, because nearly all of them finish long before their deadline.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._due_s: dict[asyncio.Task[object], float] = {}
        self._timer: TimerHandle | None = None
        self._timer_s = math.inf

    async def within(self, seconds: float, work: Awaitable[T]) -> T:
        """Await `work` in this task. Raises TimeoutError like `asyncio.timeout`."""
        task = asyncio.current_task()
        assert task is not None
        due_s = self._due_s[task] = self._clock.now() + seconds
        if due_s < self._timer_s:
            self._set_timer(due_s)
        token = DUE_S.set(due_s)
        try:
            return await work
        except asyncio.CancelledError:
            if task in self._due_s or task.uncancel() > 0:
                raise
            raise TimeoutError from None
        finally:
            DUE_S.reset(token)
            self._due_s.pop(task, None)

    def _set_timer(self, due_s: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer_s = due_s
        self._timer = self._clock.call_later(due_s - self._clock.now(), self._end_overdue)

    def _end_overdue(self) -> None:
        self._timer, self._timer_s = None, math.inf
        now_s = self._clock.now()
        for task in [task for task, due_s in self._due_s.items() if due_s <= now_s]:
            del self._due_s[task]
            task.cancel()
        if self._due_s:
            self._set_timer(min(self._due_s.values()))


def allowed_s(request: Request) -> float:
    """Return the `timeout` parameter, capped at REQUEST_TIMEOUT_S. Raises a 400 if invalid."""
    text = request.parameter("timeout")
    if not text:
        return REQUEST_TIMEOUT_S
    try:
        asked_s = durations.seconds(text)
    except ValueError:
        why = f'invalid timeout specified in the request URL - time: invalid duration "{text}"'
        raise status.bad_request(why) from None
    return min(asked_s, REQUEST_TIMEOUT_S) if asked_s > 0 else REQUEST_TIMEOUT_S
