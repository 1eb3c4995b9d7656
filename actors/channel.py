"""Calls between two processes of one user. Messages are pickled, so the socket must be private."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import pickle
import socket
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from actors.tasks import Tasks


class Channel:
    """Concurrent calls in both directions over a private socket pair."""

    def __init__(self, handlers: Mapping[str, Callable[..., Awaitable[Any]]]) -> None:
        self._handlers, self._tasks = handlers, Tasks()
        self._numbers = itertools.count()
        self._pending: dict[int, asyncio.Future[Any]] = {}
        self.closed = asyncio.Event()

    async def open(self, connection: socket.socket) -> None:
        self._reader, self._writer = await asyncio.open_unix_connection(sock=connection)
        self._tasks.run("child channel", self._receive())

    async def close(self) -> None:
        await self._tasks.stop()
        self._writer.close()

    async def call(self, method: str, *arguments: Any) -> Any:
        """Call a handler of the other process. Raises its exception, or EOFError if it exits."""
        if self.closed.is_set():
            raise EOFError
        number = next(self._numbers)
        result = self._pending[number] = asyncio.get_running_loop().create_future()
        try:
            await self._send(number, method, arguments)
            value = await result
        finally:
            del self._pending[number]
        if isinstance(value, Exception):
            raise value
        return value

    async def _send(self, number: int, method: str, value: Any) -> None:
        data = pickle.dumps((number, method, value))
        if not self._writer.is_closing():
            self._writer.write(len(data).to_bytes(4) + data)
            with contextlib.suppress(ConnectionError):
                await self._writer.drain()

    async def _receive(self) -> None:
        try:
            with contextlib.suppress(EOFError, ConnectionError):
                while True:
                    size = int.from_bytes(await self._reader.readexactly(4))
                    number, method, value = pickle.loads(await self._reader.readexactly(size))
                    if method:
                        self._tasks.run("child call", self._respond(number, method, value), method)
                    else:
                        self._complete(number, value)
        finally:
            self.closed.set()
            self._writer.close()
            for number in self._pending:
                self._complete(number, EOFError())

    def _complete(self, number: int, value: Any) -> None:
        if (result := self._pending.get(number)) is not None and not result.done():
            result.set_result(value)

    async def _respond(self, number: int, method: str, arguments: Any) -> None:
        try:
            value = await self._handlers[method](*arguments)
        except Exception as error:
            value = error
        await self._send(number, "", value)
