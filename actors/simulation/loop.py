"""A deterministic asyncio event loop without I/O, whose time jumps to the next timer."""

from __future__ import annotations

import asyncio
from typing import Any

from actors.computation import ComputeThreads

RESOLUTION_S = 1e-9


class Deadlock(RuntimeError):
    """No callback is ready and no timer is set, so the simulation cannot continue."""


class _Idle:
    """A selector that advances virtual time instead of waiting for sockets."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop

    def select(self, timeout_s: float | None) -> list[Any]:
        if timeout_s is None:
            raise Deadlock("nothing is ready and no timer is set")
        self._loop.pass_time(timeout_s)
        return []


class VirtualLoop(asyncio.BaseEventLoop):
    """Runs ready callbacks first in, first out, and timers in order of their time."""

    def __init__(self) -> None:
        super().__init__()
        self._now_s = 0.0
        self._selector = _Idle(self)
        self._clock_resolution = RESOLUTION_S

    def time(self) -> float:
        return self._now_s

    def pass_time(self, duration_s: float) -> None:
        self._now_s += duration_s

    def _process_events(self, event_list: list[Any]) -> None:
        """Do nothing: this loop has no I/O events."""

    def _write_to_self(self) -> None:
        """Do nothing: this loop never blocks, so it needs no wake-up."""

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> Any:  # type: ignore[override]
        """Run CPU-bound work inline, in no virtual time. Refuse all other threads."""
        if not isinstance(executor, ComputeThreads):
            raise RuntimeError("threads are not deterministic")
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future
