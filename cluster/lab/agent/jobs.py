"""Runs work that can outlast one request of the runner."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from typing import Any

from .sessions import describe_with_traceback

_WAIT_S = 5.0


class Jobs:
    """Runs one job at a time. The runner repeats its request until the job is done."""

    def __init__(self) -> None:
        self._thread, self._lock = ThreadPoolExecutor(1), threading.Lock()
        self._latest: dict[int, Future[Any]] = {}

    def poll(self, number: int, work: Callable[[], Any]) -> dict[str, Any]:
        """Start a job unless it has started. Return its `result` or `error`, or else nothing."""
        with self._lock:
            if number not in self._latest:
                self._latest = {number: self._thread.submit(work)}
            job = self._latest[number]
        if not wait([job], _WAIT_S).done:
            return {}
        error = job.exception()
        return {"error": describe_with_traceback(error)} if error else {"result": job.result()}
