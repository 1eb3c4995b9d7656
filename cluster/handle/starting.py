"""Lets the result of `AsyncCluster.run` be awaited, or used in `async with`."""

from __future__ import annotations

import functools
from collections.abc import Callable, Coroutine, Generator
from typing import Any, ParamSpec

from cluster.handle.pod import AsyncPod

P = ParamSpec("P")


class StartingPod(Coroutine[Any, Any, AsyncPod]):
    """A coroutine, as `asyncio.create_task` requires, that is also a context manager."""

    def __init__(self, start: Coroutine[Any, Any, AsyncPod]) -> None:
        self._start = start

    def __await__(self) -> Generator[Any, None, AsyncPod]:
        return self._start.__await__()

    def send(self, value: Any, /) -> Any:
        return self._start.send(value)

    def throw(self, *error: Any) -> Any:
        return self._start.throw(*error)

    def close(self) -> None:
        self._start.close()

    async def __aenter__(self) -> AsyncPod:
        self._pod = await self._start
        return await self._pod.__aenter__()

    async def __aexit__(self, *error: Any) -> None:
        await self._pod.__aexit__(*error)


def starts_pod(function: Callable[P, Coroutine[Any, Any, AsyncPod]]) -> Callable[P, StartingPod]:
    @functools.wraps(function)
    def start(*arguments: P.args, **options: P.kwargs) -> StartingPod:
        return StartingPod(function(*arguments, **options))

    return start
