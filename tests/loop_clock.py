"""A clock and an executor for tests that run on a loop with virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from actors.computation import ComputeThreads
from actors.seams.clock import SystemClock
from actors.simulation.loop import VirtualLoop

_THREADS = ComputeThreads(1, "unused")


class LoopClock(SystemClock):
    """Takes the monotonic time from the running loop."""

    def now(self) -> float:
        return asyncio.get_running_loop().time()


def run_inline(_executor: object, function: Callable[..., Any], *arguments: Any) -> Any:
    """Replace `VirtualLoop.run_in_executor`, which refuses all work except computations."""
    return VirtualLoop.run_in_executor(asyncio.get_running_loop(), _THREADS, function, *arguments)
