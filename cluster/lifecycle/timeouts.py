"""Time limits for calls that cannot be interrupted, such as those into Ray."""

from __future__ import annotations

import os
import queue
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar

from actors.errors import HostUnavailable

T = TypeVar("T")
_END = object()

abandoned = threading.Event()
"""Set once a call was left running. Ray's exit handlers could then block, so `main` skips them."""


def within(limit_s: float, operation: str, work: Callable[[], T]) -> T:
    """Run `work` in a thread and return its result. Raises HostUnavailable after `limit_s`."""
    return next(each_within(limit_s, operation, (work() for _ in range(1))))


def each_within(limit_s: float, operation: str, items: Iterable[T]) -> Iterator[T]:
    """Yield from `items`.

    Raises HostUnavailable if any item takes longer than `limit_s` to arrive.
    """
    results: queue.Queue[tuple[Any, BaseException | None]] = queue.Queue(maxsize=16)

    def produce() -> None:
        try:
            for item in items:
                results.put((item, None))
            results.put((_END, None))
        except BaseException as error:  # The consumer raises it.
            results.put((None, error))

    threading.Thread(target=produce, name=operation, daemon=True).start()
    while True:
        try:
            item, error = results.get(timeout=limit_s)
        except queue.Empty:
            abandoned.set()
            raise HostUnavailable(f"{operation} timed out after {limit_s:.0f} s") from None
        except KeyboardInterrupt:
            abandoned.set()
            raise
        if error is not None:
            raise error
        if item is _END:
            return
        yield item


def exit_if_blocked(code: int) -> None:
    """Exit immediately if a Ray call has timed out, because Ray's exit handlers could block on
    it.
    """
    if abandoned.is_set():
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)
