"""Keeps the CPU-bound steps of large requests off the event loop.

`account` marks a request as large when it handles a large body or object. From then on, `compute`
runs each of the request's steps in a worker thread. For all other requests, `compute` is a plain
function call. A step may change objects that belong to its request, but must not use seams, asyncio
or the watch cache.

Each user occupies at most one worker thread, and has at most one huge write in progress. The second
rule bounds the memory that one user's decoded objects take. Huge writes have separate threads, so
that they cannot occupy the threads that other large requests need.
"""

from __future__ import annotations

import asyncio
import contextvars
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Generic, ParamSpec, TypeVar
from weakref import WeakValueDictionary

from actors.computation import Computation, ComputeThreads
from cluster.machinery.cel.time_slice import TimeSlice, TimeSliceExceeded
from cluster.machinery.codec import json_codec
from cluster.machinery.resources import Resource

T = TypeVar("T")
P = ParamSpec("P")

THREADS, HUGE_THREADS = 8, 4
LARGE_BYTES, LARGE_TOKENS = 64 * 1024, 4000
"""JSON below both limits is processed within tens of milliseconds, whatever it contains."""
HUGE_BYTES = 256 * 1024

_threads = ComputeThreads(THREADS, "offload")
_huge_threads = ComputeThreads(HUGE_THREADS, "offload-huge")
_locks: WeakValueDictionary[tuple[asyncio.AbstractEventLoop, str, str], asyncio.Lock]
_locks = WeakValueDictionary()


def _lock(purpose: str, user: str) -> asyncio.Lock:
    return _locks.setdefault((asyncio.get_running_loop(), purpose, user), asyncio.Lock())


class Scope:
    """The offloading state of one request, or of one pass of a background loop."""

    __slots__ = ("_huge_write", "_may_reserve", "_token", "large", "user")

    def __init__(self, user: str = "") -> None:
        self.user, self.large = user, False
        self._may_reserve = True
        self._huge_write: asyncio.Lock | None = None

    def __enter__(self) -> Scope:
        self._token = _scope.set(self)
        return self

    def __exit__(self, *_: object) -> None:
        _scope.reset(self._token)
        self._may_reserve = False  # A task that the request started may outlive it.
        if self._huge_write is not None:
            self._huge_write.release()

    @property
    def is_huge(self) -> bool:
        return self._huge_write is not None

    async def reserve(self) -> None:
        """Acquire the per-user lock for very large writes, and hold it until this request
        finishes.
        """
        if not self._may_reserve:
            return
        self._may_reserve = False
        lock = _lock("huge write", self.user)
        await lock.acquire()
        self._huge_write = lock


_scope: contextvars.ContextVar[Scope | None] = contextvars.ContextVar("offload", default=None)


def is_opaque(resource: Resource) -> bool:
    """Return whether the long strings in a resource's objects are only copied or scanned."""
    return not resource.group and resource.plural in ("configmaps", "secrets")


def is_large(data: bytes, *, opaque: bool = False) -> bool:
    """Return whether processing this JSON text could block the event loop noticeably."""
    if len(data) <= LARGE_TOKENS:
        return False
    return len(data) > inline_bytes(opaque) or json_codec.tokens(data) > LARGE_TOKENS


def inline_bytes(opaque: bool) -> int:
    return HUGE_BYTES if opaque else LARGE_BYTES


def mark_large() -> None:
    """Run the remaining steps of the current request in a worker thread."""
    if (scope := _scope.get()) is not None:
        scope.large = True


async def account(data: bytes, *, opaque: bool = False) -> None:
    """Mark the current write request as large if the JSON that it is about to decode is large.

    If the JSON exceeds HUGE_BYTES, also wait for the user's other huge writes to finish.
    """
    if is_large(data, opaque=opaque) and (scope := _scope.get()) is not None:
        scope.large = True
        if len(data) > HUGE_BYTES:
            await scope.reserve()


def next_stage() -> Awaitable[None]:
    """Let the other ready requests finish the same stage of their handling first.

    A whole request does not fit in the CPU's caches, but one stage of many requests does.
    """
    return asyncio.sleep(0)


async def compute(work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call `work`: in a worker thread if the current request is large, otherwise inline."""
    scope = _scope.get()
    if scope is None or not scope.large:
        return work(*args, **kwargs)
    return await in_thread(partial(work, *args, **kwargs))


async def compute_if(large: bool, work: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call `work`: in a worker thread if `large`, otherwise inline."""
    if not large:
        return work(*args, **kwargs)
    return await in_thread(partial(work, *args, **kwargs))


async def evaluate(work: Callable[[], T]) -> T:
    """Call `work` on the event loop, or in a worker thread if it is expensive.

    A worker thread is used if the current request is large, or if a CEL expression in `work` runs
    too long on the event loop. In the latter case `work` runs twice, so it must have no side
    effects on existing objects.
    """
    scope = _scope.get()
    if scope is None or not scope.large:
        try:
            with TimeSlice():
                return work()
        except TimeSliceExceeded:
            pass
    return await in_thread(work)


class LazyValue(Generic[T]):
    """A value that is computed on first use. Concurrent callers share the computation."""

    def __init__(self, work: Callable[[], T], *, large: bool = True) -> None:
        self._work, self._large = work, large
        self._lock = asyncio.Lock()
        self._results: list[T] = []

    async def get(self) -> T:
        """Return the value. If a caller is cancelled, the next caller starts the work again."""
        if not self._results:
            async with self._lock:
                if not self._results:
                    self._results.append(await compute_if(self._large, self._work))
        return self._results[0]


async def in_thread(work: Callable[[], T]) -> T:
    """Run `work` in a worker thread. Cancelling the caller interrupts the work."""
    scope, context = _scope.get(), contextvars.copy_context()
    context.run(json_codec.YIELD_GIL.set, True)
    computation = Computation(partial(context.run, work))
    turn = _lock("thread", "" if scope is None else scope.user)

    def finished(future: asyncio.Future[Any]) -> None:
        turn.release()
        if not future.cancelled():
            future.exception()  # After a cancellation no caller retrieves `Interrupted`.

    await turn.acquire()
    threads = _huge_threads if scope is not None and scope.is_huge else _threads
    running = asyncio.get_running_loop().run_in_executor(threads, computation)
    running.add_done_callback(finished)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        computation.interrupt()
        raise
    finally:
        del running  # The future holds the exception, whose traceback holds this frame.
