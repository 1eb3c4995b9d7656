"""Threads for CPU-bound work that can be interrupted.

The work must not use the clock, randomness, network or disk, so that a simulation can run it inline
and stay deterministic.
"""

from __future__ import annotations

import ctypes
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Generic, TypeVar

T = TypeVar("T")

SWITCH_INTERVAL_S = 0.00025
"""The event loop waits this long for the GIL after each system call while a thread computes.
With Python's default of 5 ms, those waits add up to tens of milliseconds per request."""


class ComputeThreads(ThreadPoolExecutor):
    """An executor for CPU-bound work. `VirtualLoop` runs its work inline."""

    def __init__(self, count: int, name: str) -> None:
        super().__init__(count, name, sys.setswitchinterval, (SWITCH_INTERVAL_S,))


class Interrupted(BaseException):
    """Raised inside a computation whose result is no longer needed."""


class Computation(Generic[T]):
    """A function call that another thread can interrupt between any two bytecode instructions.

    The function must therefore update shared state, such as caches, atomically.
    """

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._lock = threading.Lock()
        self._thread_id: int | None = None
        self._interrupted = False

    def __call__(self) -> T:
        try:
            with self._lock:
                if self._interrupted:
                    raise Interrupted
                self._thread_id = threading.get_ident()
            return self._work()
        finally:
            with self._lock:  # A pending interrupt is raised here, not in the thread's next job.
                self._thread_id = None

    def interrupt(self) -> None:
        """Raise `Interrupted` in the call, or prevent it from starting. Call this at most once."""
        with self._lock:
            self._interrupted = True
            if self._thread_id is not None:
                thread_id, error = ctypes.c_ulong(self._thread_id), ctypes.py_object(Interrupted)
                ctypes.pythonapi.PyThreadState_SetAsyncExc(thread_id, error)
