"""Timeouts for tests that scale with the speed of the host.

Limits are given in seconds on a typical idle host. They grow with this host's slowness, which is
measured again before a wait fails, so a wait fails only if the host had CPU time to spare. A
generous limit costs nothing when the event occurs.
"""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import lru_cache
from typing import Any
from unittest import mock

# Ample for whatever a test waits for: most events come within a second.
USUAL_S = 60.0
# In tests that are not about elections, no standby takes over however long a process stalls.
ELECTION = {"lease_s": 120.0, "renew_s": 100.0, "retry_s": 1.0}
ITERATION_MAX_S = 0.02  # See `run_without_stalls`.
SLOWEST = 10.0  # A missing event must still fail the run on any host.
STEPS, STEPS_TAKE_S = 20_000, 0.003  # The duration of the work in `slowness` on a typical host.


def slowness() -> float:
    """Return the current slowdown factor due to slow or busy CPUs."""
    begun_s, total = time.perf_counter(), 0
    for number in range(STEPS):
        total += number * number % 7
    waited = (time.perf_counter() - begun_s) / STEPS_TAKE_S
    return min(SLOWEST, max(1.0, waited, os.getloadavg()[0] / (os.cpu_count() or 1)))


@lru_cache(maxsize=1)
def _slowness_of(_moment: int) -> float:
    return slowness()


def seconds(usual_s: float = USUAL_S) -> float:
    """Return a scaled limit, for APIs that take a fixed timeout which cannot be extended later."""
    return usual_s * _slowness_of(int(time.monotonic() / 5))


def timeout(usual_s: float = USUAL_S) -> str:
    """Return a scaled `--timeout` option for kubectl, helm and raykube."""
    return f"--timeout={seconds(usual_s):.0f}s"


class Limit:
    """A time limit that starts when it is created."""

    def __init__(self, usual_s: float = USUAL_S) -> None:
        self.usual_s = usual_s
        self._begun_s = time.monotonic()

    def left_s(self) -> float:
        """Return the remaining time, which is at most 0 once the limit has expired."""
        passed_s = time.monotonic() - self._begun_s
        left_s = self.usual_s - passed_s
        return left_s if left_s > 0 else self.usual_s * slowness() - passed_s

    def pause_s(self, what: object, seen: object) -> float:
        """Return the polling interval, which grows to save CPU. Fails if the limit has expired.

        `what` describes the awaited event, and may be a function that returns the description.
        """
        if self.left_s() <= 0:
            raise AssertionError(f"not in time: {what() if callable(what) else what} ({seen})")
        return min(1.0, max(0.02, (time.monotonic() - self._begun_s) / 10))


def eventually(check: Callable[[], Any], what: object = None, usual_s: float = USUAL_S) -> Any:
    """Poll `check`, ignoring its exceptions, and return its first true result.

    `what` describes the awaited event in the failure message.
    """
    limit = Limit(usual_s)
    while True:
        begun_s = time.monotonic()
        try:
            if found := check():
                return found
        except Exception as error:
            found = error
        # A check that runs a command would otherwise take most of a CPU from the awaited work.
        check_s = min(time.monotonic() - begun_s, 1.0)
        time.sleep(max(check_s, limit.pause_s(what or getattr(check, "__name__", check), found)))


def output_with(read: Callable[[], str], *texts: str) -> str:
    """Poll `read` until its output contains all `texts`, and return that output.

    Events and container logs can appear later than the status that a test has waited for.
    """

    def complete_output() -> str:
        output = read()
        assert all(text in output for text in texts), output
        return output

    return str(eventually(complete_output, texts))


async def comes_true(
    check: Callable[[], Any], what: object = None, usual_s: float = USUAL_S
) -> Any:
    """`eventually` for event loops. `check` may be a coroutine function."""
    limit = Limit(usual_s)
    while True:
        try:
            found = check()
            if found := await found if inspect.isawaitable(found) else found:
                return found
        except Exception as error:
            found = error
        await asyncio.sleep(limit.pause_s(what or getattr(check, "__name__", check), found))


@asynccontextmanager
async def within(usual_s: float = USUAL_S) -> AsyncIterator[None]:
    """Like `asyncio.timeout`, with a scaled limit."""
    limit, loop = Limit(usual_s), asyncio.get_running_loop()

    def look() -> None:
        nonlocal timer
        if (left_s := limit.left_s()) > 0:
            timer = loop.call_later(left_s, look)
        else:
            expiry.reschedule(loop.time())

    timer = loop.call_later(usual_s, look)
    try:
        async with asyncio.timeout(None) as expiry:
            yield
    finally:
        timer.cancel()


def run_without_stalls(test: Awaitable[None]) -> None:
    """Like `asyncio.run`, but `time.monotonic` stops while the event loop is stalled.

    One iteration of the loop counts as about ITERATION_MAX_S at most. Clients and servers that all
    run on this loop can therefore use short timeouts, with real sockets and disks.
    """
    real_time = time.monotonic
    last_tick = (real_time(),) * 2

    def now() -> float:
        reported_s, real_s = last_tick
        return reported_s + min(real_time() - real_s, ITERATION_MAX_S)

    def tick() -> None:
        nonlocal last_tick
        last_tick = now(), real_time()
        asyncio.get_running_loop().call_at(last_tick[0] + ITERATION_MAX_S / 2, tick)

    async def main() -> None:
        tick()
        await test

    with mock.patch.object(time, "monotonic", now):
        asyncio.run(main())
