"""A deterministic asyncio event loop without I/O, whose time jumps to the next timer."""

from __future__ import annotations

import asyncio
from collections import deque
from contextvars import Context, copy_context
from heapq import heapify, heappop, heappush
from typing import Any

from actors.computation import ComputeThreads

RESOLUTION_S = 1e-9
MIN_TIMERS_TO_SWEEP = 100


class Deadlock(RuntimeError):
    """No callback is ready and no timer is set, so the simulation cannot continue."""


class _Call(list[Any]):
    """A scheduled callback: `[callback, arguments, context]`. A cancelled call has no callback."""

    __slots__ = ()

    def cancel(self) -> None:
        self[:2] = None, None

    def cancelled(self) -> bool:
        return self[0] is None


class _Timer(float):
    """A timer, represented by its due time.

    It is a float so that comparisons run no Python code.
    """

    __slots__ = ("call", "loop")
    call: _Call
    loop: VirtualLoop | None
    """The loop whose heap contains this timer."""

    def cancel(self) -> None:
        if self.loop is not None and self.call[0] is not None:
            self.loop.cancelled_timers += 1
        self.call.cancel()

    def cancelled(self) -> bool:
        return self.call.cancelled()

    def when(self) -> float:
        return float(self)


class VirtualLoop(asyncio.BaseEventLoop):
    """An event loop that runs ready callbacks in FIFO order, and timers in order of due time.

    The order is the same as in asyncio's own loop. That loop is not used because its handles would
    take a sixth of the CPU time.
    """

    _ready: deque[_Call]
    _scheduled: list[_Timer]
    _stopping: bool
    _closed: bool

    def __init__(self) -> None:
        super().__init__()
        self._now_s = 0.0
        self.cancelled_timers = 0

    def time(self) -> float:
        return self._now_s

    def call_soon(  # type: ignore[override]
        self, callback: Any, *args: Any, context: Context | None = None
    ) -> _Call:
        if self._closed:
            raise RuntimeError("Event loop is closed")
        call = _Call((callback, args, copy_context() if context is None else context))
        self._ready.append(call)
        return call

    call_soon_threadsafe = call_soon  # type: ignore[assignment]

    def call_at(  # type: ignore[override]
        self, when: float, callback: Any, *args: Any, context: Context | None = None
    ) -> Any:
        if self._closed:
            raise RuntimeError("Event loop is closed")
        timer = _Timer(when)
        timer.call = _Call((callback, args, copy_context() if context is None else context))
        timer.loop = self
        heappush(self._scheduled, timer)
        return timer

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Any, *args: Any, context: Context | None = None
    ) -> Any:
        return self.call_at(self._now_s + delay, callback, *args, context=context)

    def _run_once(self) -> None:
        """Advance to the next timer if nothing is ready, and run the calls that are due."""
        if self.cancelled_timers:
            self._drop_cancelled_timers()
        ready, timers = self._ready, self._scheduled
        if not ready and not self._stopping:
            if not timers:
                raise Deadlock("nothing is ready and no timer is set")
            if timers[0] > self._now_s:
                self._now_s += timers[0] - self._now_s
        end_s = self._now_s + RESOLUTION_S
        while timers and timers[0] < end_s:
            timer = heappop(timers)
            timer.loop = None
            ready.append(timer.call)
        for _ in range(len(ready)):
            callback, args, context = ready.popleft()
            if callback is not None:
                try:
                    context.run(callback, *args)
                except (Exception, asyncio.CancelledError) as error:
                    message = f"Exception in callback {callback!r}"
                    self.call_exception_handler({"message": message, "exception": error})

    def _drop_cancelled_timers(self) -> None:
        """Remove cancelled timers from the top of the heap, or from the whole heap if most are
        cancelled.
        """
        timers = self._scheduled
        if MIN_TIMERS_TO_SWEEP < len(timers) < 2 * self.cancelled_timers:
            timers[:] = [timer for timer in timers if timer.call[0] is not None]
            heapify(timers)
            self.cancelled_timers = 0
        while timers and timers[0].call[0] is None:
            heappop(timers)
            self.cancelled_timers -= 1

    def _write_to_self(self) -> None:
        """Do nothing: this loop never blocks, so it needs no wake-up."""

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:  # type: ignore[override]
        """Run CPU-bound work inline, without advancing virtual time.

        Raises RuntimeError for any executor other than `ComputeThreads`.
        """
        if not isinstance(executor, ComputeThreads):
            raise RuntimeError("threads are not deterministic")
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future
