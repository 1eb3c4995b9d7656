"""Stops containers gracefully: preStop hook, SIGTERM, then SIGKILL after the grace period."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial

from actors.seams import Clock
from actors.tasks import Tasks
from cluster.kubelet.probing.handlers import HandlerFailed, Handlers
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

_GRACE_AFTER_HOOK_S = 2.0


class ContainerKiller:
    """Stops the containers of one pod and tracks the stops in progress.

    A repeated request can shorten a container's grace period but never extend it.
    """

    def __init__(
        self,
        clock: Clock,
        stop_container: Callable[[str, float], Awaitable[None]],
        handlers: Handlers,
        on_done: Callable[[], None],
    ) -> None:
        self._stop_container = stop_container
        self._handlers = handlers
        self._on_done = on_done
        self._tasks = Tasks(clock)
        self._killing: dict[str, tuple[float, asyncio.Task[None]]] = {}
        self._hooked: set[str] = set()

    def is_killing(self, container_id: str) -> bool:
        return container_id in self._killing

    def kill(self, container_id: str, container: Object, pod_ip: str, grace_s: float) -> bool:
        """Start stopping a container, and return False if it was already being stopped.

        The `on_done` callback is called when the stop has finished.
        """
        deadline = asyncio.get_running_loop().time() + grace_s
        known = self._killing.get(container_id)
        if known is not None:
            if deadline >= known[0] - 0.5:
                return False
            known[1].cancel()
        work = partial(self._kill, container_id, container, pod_ip, grace_s)
        task = self._tasks.keep("kill", work, container["name"])
        self._killing[container_id] = (deadline, task)
        return known is None

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _kill(
        self, container_id: str, container: Object, pod_ip: str, grace_s: float
    ) -> None:
        began_s = asyncio.get_running_loop().time()
        action = (container.get("lifecycle") or {}).get("preStop")
        if action and container_id not in self._hooked and grace_s > 0:
            self._hooked.add(container_id)
            await self._run_hook(action, container, container_id, pod_ip, grace_s)
            spent_s = asyncio.get_running_loop().time() - began_s
            grace_s = max(_GRACE_AFTER_HOOK_S, grace_s - spent_s)
        await self._stop_container(container_id, grace_s)
        del self._killing[container_id]
        self._on_done()

    async def _run_hook(
        self, action: Object, container: Object, container_id: str, pod_ip: str, grace_s: float
    ) -> None:
        try:
            async with asyncio.timeout(grace_s):
                await self._handlers.run(action, container, container_id, pod_ip)
        except (HandlerFailed, OSError, TimeoutError) as error:
            log.info("preStop hook of container %s failed: %s", container["name"], error)
