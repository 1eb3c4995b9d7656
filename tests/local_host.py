"""A host that runs every actor in the current process, for tests and debugging.

A real kill is impossible within one process, so killing an actor calls its components' `stop`
methods, which only release sockets and files.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Mapping
from typing import Any

from actors.component import ActorSpec, Health
from actors.group import ComponentGroup
from actors.injection import Evidence, Injection
from actors.injection.inject import inject
from actors.seams import Seams


class LocalActor:
    def __init__(self, spec: ActorSpec, seams: Seams) -> None:
        self._group = ComponentGroup(spec, seams)
        self._ended: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self.pid = os.getpid()

    async def start(self) -> Mapping[str, Any]:
        return await self._group.start()

    async def ended(self) -> str:
        return await asyncio.shield(self._ended)

    async def health(self) -> Health:
        return await self._group.health()

    def starved_s(self) -> float:
        """Return 0, because the actor shares the caller's event loop."""
        return 0.0

    async def stop(self) -> None:
        await self._group.stop()
        self._end("stopped")

    async def kill(self) -> None:
        # A killed actor counts as dead even if its stop fails.
        with contextlib.suppress(Exception):
            await self._group.stop()
        self._end("killed")

    async def inject(self, injection: Injection) -> dict[str, Evidence]:
        return await inject(self._group.seams, injection, self._group.faults())

    def _end(self, reason: str) -> None:
        if not self._ended.done():
            self._ended.set_result(reason)


class LocalHost:
    """Spawns actors in the running event loop."""

    def __init__(self, seams: Seams) -> None:
        self._seams = seams

    async def spawn(self, spec: ActorSpec) -> LocalActor:
        return LocalActor(spec, self._seams)
