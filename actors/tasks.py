"""The one owner of background work: it does not end in silence, and it ends with its owner.

A component, or a part of one, has a `Tasks` and stops it. Loops are kept: started again after an
exception that they did not expect. Other work runs once. Either way the failure is logged with what
it was about, counted, and told in the component's health (`actors.failures`). What a function
starts and waits for itself needs no owner: `alongside`, `asyncio.gather`, `asyncio.TaskGroup`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any, TypeVar

from actors import failures
from actors.seams.clock import Clock, SystemClock

T = TypeVar("T")
Expected = type[Exception] | tuple[type[Exception], ...]


class Tasks:
    """`kind` names the work in metrics, so there are few of them; `about` names its object.

    The clock is that of the seams; only what is never simulated may leave it out.
    """

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or SystemClock()
        self._running: dict[asyncio.Task[Any], tuple[str, str, Expected]] = {}
        self.failures = failures.of_component()

    @property
    def running(self) -> int:
        return len(self._running)

    def keep(
        self, kind: str, work: Callable[[], Awaitable[None]], about: str = ""
    ) -> asyncio.Task[None]:
        """Await `work()` until it returns; after an exception again, with bounded back-off."""
        return self.run(kind, self._keep(kind, work, about), about)

    def run(
        self,
        kind: str,
        work: Coroutine[Any, Any, T],
        about: str = "",
        expected: Expected = (),
    ) -> asyncio.Task[T]:
        """Do it once. `expected`: failures that are only for who awaits the task."""
        task = asyncio.create_task(work, name=f"{kind} {about}" if about else kind)
        self._running[task] = kind, about, expected  # in order: simulations are repeated
        task.add_done_callback(self._ended)
        return task

    def failed(self, kind: str, error: BaseException, about: str = "") -> None:
        """Log, count and report an exception that the caller has caught and handles itself."""
        _report(kind, about, error)
        self.failures.add(kind, about, error, self._clock.now())

    async def stop(self) -> None:
        """Cancel everything, and wait until it has ended. May be called by one of the tasks."""
        while tasks := [task for task in self._running if task is not asyncio.current_task()]:
            await end(*tasks)

    async def _keep(self, kind: str, work: Callable[[], Awaitable[None]], about: str) -> None:
        while True:
            began_s = self._clock.now()
            try:
                return await work()
            except (Exception, asyncio.CancelledError) as error:
                if _is_cancelled(error):
                    raise
                _report(kind, about, error)
                now_s = self._clock.now()
                wait_s = self.failures.add_loop(kind, about, error, now_s, now_s - began_s)
            await self._clock.sleep(wait_s)

    def _ended(self, task: asyncio.Task[Any]) -> None:
        kind, about, expected = self._running.pop(task)
        error = None if task.cancelled() else task.exception()
        if error is not None and not isinstance(error, expected):
            self.failed(kind, error, about)


def _report(kind: str, about: str, error: BaseException) -> None:
    """The loop's handler logs it with its traceback; a simulation's takes it for a violation."""
    message = f"{kind} {about}".rstrip() + " failed"
    context = {"message": message, "exception": error}
    asyncio.get_running_loop().call_exception_handler(context)


def _is_cancelled(error: BaseException) -> bool:
    """Whether this task is to end, and not only something that it waited for."""
    task = asyncio.current_task()
    return isinstance(error, asyncio.CancelledError) and task is not None and task.cancelling() > 0


def _tell_unseen(task: asyncio.Future[Any]) -> None:
    error = task.exception() if task._log_traceback else None  # asyncio's mark: nobody has asked
    if error is not None and not isinstance(error, OSError):
        _report("work", "beside other work", error)


async def wait_for(work: Awaitable[T], timeout_s: float | None) -> T:
    """Await `work`, or cancel it and raise TimeoutError. Use this instead of `asyncio.wait_for`.

    On Python 3.11 that function discards a cancellation that arrives as the work completes. The
    cancelled task then keeps running, and `end` never returns.
    """
    async with asyncio.timeout(timeout_s):
        return await work


async def end(*tasks: asyncio.Future[Any]) -> None:
    """Cancel them and wait until they have ended, however they do."""
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)


@contextlib.asynccontextmanager
async def alongside(*works: Awaitable[Any]) -> AsyncIterator[list[asyncio.Future[Any]]]:
    """Run them beside the body; at its end what still runs is cancelled and waited for.

    What they raise is for the body. If it did not look, only broken links go unreported.
    """
    tasks: list[asyncio.Future[Any]] = [asyncio.ensure_future(work) for work in works]
    try:
        yield tasks
    finally:
        await end(*tasks)
        for task in tasks:
            _tell_unseen(task)
