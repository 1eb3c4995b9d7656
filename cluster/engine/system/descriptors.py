"""Asynchronous reads and writes on pipes, terminals and sockets, with backpressure."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import math
import os
from collections.abc import Callable

READ_SIZE_BYTES = 256 * 1024
_DRAIN_S = 0.5
_PIPE_BYTES_MAX = 1 << 20
"""The largest buffer that a program without privileges can give a pipe."""


class Source:
    """Reads a file descriptor on demand, so that a slow reader blocks the writer."""

    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._ending: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._deadline_s = math.inf
        self._late_bytes = 0

    async def read(self) -> bytes:
        """Return the available data, or b"" at the end."""
        while self._late_bytes < _PIPE_BYTES_MAX:
            # A slow reader must still get all that was buffered before the deadline.
            is_late = asyncio.get_running_loop().time() > self._deadline_s
            try:
                data = os.read(self._descriptor, READ_SIZE_BYTES)
                if is_late:
                    self._late_bytes += len(data)
                return data
            except BlockingIOError:
                if is_late or not await self._wait():
                    return b""
            except OSError as error:
                if error.errno == errno.EIO:  # The last process has closed the terminal.
                    return b""
                raise
        return b""

    async def _wait(self) -> bool:
        """Wait for more data. Return False if no more data will arrive."""
        ready = _ready(asyncio.get_running_loop().add_reader, self._descriptor)
        try:
            await asyncio.wait([ready, self._ending], return_when=asyncio.FIRST_COMPLETED)
            if not ready.done():
                await asyncio.wait([ready], timeout=_DRAIN_S)
            return ready.done()
        finally:
            asyncio.get_running_loop().remove_reader(self._descriptor)

    def finish_soon(self, *, is_bounded: bool = False) -> None:
        """Report EOF once the remaining output is drained.

        Call this after the writer has exited, because its children may keep the descriptor open.
        With `is_bounded`, even children that never pause cannot delay the end.
        """
        if is_bounded:
            self._deadline_s = asyncio.get_running_loop().time() + _DRAIN_S
        if not self._ending.done():
            self._ending.set_result(None)

    def close(self) -> None:
        os.close(self._descriptor)


class Sink:
    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._closed = False

    async def write(self, data: bytes) -> None:
        """Write data, waiting if the buffer is full.

        Raises BrokenPipeError if the reader is gone.
        """
        view = memoryview(data)
        while view and not self._closed:
            try:
                view = view[os.write(self._descriptor, view) :]
            except BlockingIOError:
                await self._wait()
            except OSError as error:
                raise BrokenPipeError(str(error)) from error

    async def _wait(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            await _ready(loop.add_writer, self._descriptor)
        finally:
            loop.remove_writer(self._descriptor)

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            os.close(self._descriptor)


async def readable(descriptor: int) -> None:
    """Wait until a descriptor is readable."""
    try:
        await _ready(asyncio.get_running_loop().add_reader, descriptor)
    finally:
        with contextlib.suppress(ValueError):
            asyncio.get_running_loop().remove_reader(descriptor)


def _ready(add: Callable[..., object], descriptor: int) -> asyncio.Future[None]:
    future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    add(descriptor, _settle, future)
    return future


def _settle(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
