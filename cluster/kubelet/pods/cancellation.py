"""Cancels a pod's pending operations once the pod is stopping."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator


class Stopped(Exception):
    """The operation was abandoned because the pod is stopping."""


class StopSignal:
    def __init__(self) -> None:
        self.is_set = False
        self._scopes: set[asyncio.Timeout] = set()

    def set(self) -> None:
        if not self.is_set:
            self.is_set = True
            for scope in self._scopes:
                scope.reschedule(0.0)

    @contextlib.asynccontextmanager
    async def interrupts(self) -> AsyncIterator[None]:
        """Cancel the body and raise Stopped once the pod is stopping."""
        if self.is_set:
            raise Stopped
        scope = asyncio.timeout(None)
        try:
            async with scope:
                self._scopes.add(scope)
                yield
        except TimeoutError:
            if not scope.expired():
                raise
            raise Stopped from None
        finally:
            self._scopes.discard(scope)
