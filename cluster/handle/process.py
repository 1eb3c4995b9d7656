"""A command that is running in a container."""

from __future__ import annotations

import contextlib
import subprocess
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import TypeVar

from actors.tasks import wait_for
from cluster.client.pod_exec import Output, RemoteCommand
from cluster.handle import blocking
from cluster.handle.session import Session

T = TypeVar("T")


class AsyncProcess:
    """The asynchronous form of `Process`."""

    def __init__(
        self,
        session: Session,
        remote: RemoteCommand,
        arguments: Sequence[str],
        timeout_s: float | None,
    ) -> None:
        self._session, self._remote, self._arguments = session, remote, arguments
        self._timeout_s, self._started_s = timeout_s, time.monotonic()

    async def write(self, data: bytes | str) -> None:
        """Write to stdin. As with a pipe, this waits while the command's output is not read."""
        await self._call(lambda: self._remote.write(to_bytes(data)))

    async def close_stdin(self) -> None:
        await self._call(self._remote.close_stdin)

    async def __aiter__(self) -> AsyncGenerator[Output, None]:
        """Yield ("stdout", data) and ("stderr", data) until the command exits."""
        while output := await self._call(self._remote.read):
            yield output

    async def wait(self) -> int:
        """Discard the remaining output, and return the exit code."""
        async for _ in self:
            pass
        return self._remote.exit_code()

    async def _call(self, call: Callable[[], Awaitable[T]]) -> T:
        if self._timeout_s is None:
            return await self._session.call(lambda _: call())
        left_s = self._started_s + self._timeout_s - time.monotonic()
        if left_s > 0:
            with contextlib.suppress(TimeoutError):
                return await self._session.call(lambda _: wait_for(call(), left_s))
        raise subprocess.TimeoutExpired(self._arguments, self._timeout_s)


class Process(blocking.Blocking[AsyncProcess]):
    """A command from `Pod.stream`. Iterate over it to receive its output as it arrives."""

    write = blocking.method(AsyncProcess.write)
    close_stdin = blocking.method(AsyncProcess.close_stdin)
    wait = blocking.method(AsyncProcess.wait)
    __iter__ = blocking.iterator(AsyncProcess.__aiter__)


def to_bytes(data: bytes | str) -> bytes:
    return data.encode() if isinstance(data, str) else data
