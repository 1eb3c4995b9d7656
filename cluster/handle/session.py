"""Runs a handle's I/O on a thread of its own, for both blocking and asynchronous callers.

The handle's methods are written once, as coroutines that await only a `Session`. A
`BlockingSession` never suspends, so `blocking.finish` can run these coroutines in the caller's
thread, without an event loop. A user's callback can therefore call the handle again.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import os
import sys
import threading
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NoReturn, TypeVar

from actors import tasks
from actors.seams import system_seams
from cluster.client import Client, ClientConfig, Unreachable
from cluster.handle import notices

T = TypeVar("T")
Call = Callable[[Client], Awaitable[T]]
MANAGER = "raykube-testing"
"""The field manager. Another name would keep the fields that earlier releases have applied."""
REACH_S, RETRY_S = 120.0, 0.1
REQUEST_S = 65.0
"""A busy API server reports its own timeout after 60 s."""
_INTERRUPT_S = 0.25
_CLOSED = "this handle is closed: get another from raykube.connect()"


class _Thread(threading.Thread):
    def __init__(self, config: ClientConfig) -> None:
        super().__init__(name="raykube", daemon=True)
        self.client = Client(config, system_seams(), MANAGER, timeout_s=REQUEST_S)
        self.client.on_warning = notices.log_api_warning
        self.loop = asyncio.new_event_loop()
        self.start()

    def run(self) -> None:
        self.loop.run_forever()
        self.loop.run_until_complete(tasks.end(*asyncio.all_tasks(self.loop)))
        self.loop.run_until_complete(self.client.close())
        self.loop.run_until_complete(self.loop.shutdown_asyncgens())
        self.loop.close()

    def stop(self) -> None:
        self.loop.call_soon_threadsafe(self.loop.stop)


class Connection:
    """An API client with one thread for each process that uses it."""

    def __init__(self, config: ClientConfig) -> None:
        self._config = config
        self._threads = {os.getpid(): _Thread(config)}
        """A forked child keeps its parent's entry, whose sockets it must never use or close."""
        # A Ray worker unpickles a handle for each task, and never closes it.
        self._stop = weakref.finalize(self, _stop_own_thread, self._threads)
        self._stop.atexit = False

    def __reduce__(self) -> NoReturn:
        raise TypeError("pickle the Cluster instead, and then use its `aio` or `pod(name)`")

    @property
    def is_open(self) -> bool:
        return self._stop.alive

    def submit(self, call: Call[T]) -> concurrent.futures.Future[T]:
        if not self.is_open:
            raise RuntimeError(_CLOSED)
        thread = self._threads.get(os.getpid())
        if thread is None:
            started = _Thread(self._config)
            thread = self._threads.setdefault(os.getpid(), started)
            if thread is not started:
                started.stop()
        return asyncio.run_coroutine_threadsafe(self._retry(call, thread.client), thread.loop)

    async def _retry(self, call: Call[T], client: Client) -> T:
        try:
            return await until_reachable(lambda: call(client))
        except asyncio.CancelledError:
            if self.is_open:
                raise
            raise RuntimeError(_CLOSED) from None

    def close(self) -> None:
        self._stop()
        if thread := self._threads.get(os.getpid()):
            thread.join()


def _stop_own_thread(threads: dict[int, _Thread]) -> None:
    if thread := threads.get(os.getpid()):
        thread.stop()


async def until_reachable(call: Callable[[], Awaitable[T]]) -> T:
    """Repeat a call for up to REACH_S while the API server is down. Raises Unreachable."""
    end_s = time.monotonic() + REACH_S
    while True:
        try:
            return await call()
        except Unreachable:
            if time.monotonic() > end_s:
                raise
        await asyncio.sleep(RETRY_S)


class Session:
    """Waits for a connection's thread without blocking the caller's event loop."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection

    async def call(self, call: Call[T]) -> T:
        """Run an API call, and repeat it if it raises Unreachable."""
        return await asyncio.wrap_future(self.connection.submit(call))

    async def offload(self, function: Callable[[], T]) -> T:
        """Run a function that blocks."""
        return await asyncio.to_thread(function)

    @contextlib.asynccontextmanager
    async def enter(
        self, create: Callable[[Client], contextlib.AbstractAsyncContextManager[T]]
    ) -> AsyncIterator[T]:
        """Enter and exit a context manager on the connection's thread."""
        stack, pid = contextlib.AsyncExitStack(), os.getpid()
        try:
            yield await self.call(lambda client: stack.enter_async_context(create(client)))
        finally:
            if self.connection.is_open and os.getpid() == pid:
                await self._clean_up(stack)

    async def _clean_up(self, stack: contextlib.AsyncExitStack) -> None:
        # The garbage collector can close an abandoned generator on any thread, or at exit.
        if isinstance(threading.current_thread(), _Thread):
            self.connection.submit(lambda _: stack.aclose())
        elif not sys.is_finalizing():
            await self.call(lambda _: stack.aclose())


class BlockingSession(Session):
    async def call(self, call: Call[T]) -> T:
        future = self.connection.submit(call)
        try:
            # `ray.cancel` sends no signal, so its KeyboardInterrupt is raised only between waits.
            while not future.done():
                with contextlib.suppress(TimeoutError):
                    future.exception(_INTERRUPT_S)
            return future.result()
        finally:
            future.cancel()  # KeyboardInterrupt also stops the call.

    async def offload(self, function: Callable[[], T]) -> T:
        return function()
