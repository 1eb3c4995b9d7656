"""Tries many cases at once, on threads that wait for trials in other processes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import TypeVar

from cluster.lab.search.trials import Budget, Stopped

T = TypeVar("T")


def try_all(
    cases: Iterable[T], attempt: Callable[[T], object], budget: Budget, jobs: int,
    abort: Callable[[], None],
) -> bool:  # fmt: skip
    """Call `attempt` for each case, `jobs` at a time. Return whether the budget was enough.

    A case is drawn only when a job is free, so it can depend on earlier results. After an error or
    Ctrl-C, `abort` must make the running attempts return.
    """
    running: set[Future[object]] = set()

    def wait_for_fewer_than(count: int) -> None:
        while len(running) >= count:
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                running.remove(future)
                future.result()

    with ThreadPoolExecutor(jobs) as pool:
        try:
            for case in cases:
                try:
                    budget.spend()
                except Stopped:
                    wait_for_fewer_than(1)
                    return False
                running.add(pool.submit(attempt, case))
                wait_for_fewer_than(jobs)
            wait_for_fewer_than(1)
        except BaseException:
            abort()
            raise
    return True
