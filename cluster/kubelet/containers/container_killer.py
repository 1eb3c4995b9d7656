"""Stops containers gracefully: preStop hook, SIGTERM, then SIGKILL after the grace period."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from functools import partial

from actors.seams import Clock
from actors.tasks import Tasks
from cluster.kubelet.pods.pod_worker import Kill

_TOLERANCE_S = 0.5


@dataclass
class _Stop:
    """A stop in progress. `deadline_s` is a time of the event loop."""

    deadline_s: float
    min_grace_s: float
    may_signal: asyncio.Event
    task: asyncio.Task[None] | None = None
    hook: asyncio.Task[None] | None = None
    """The preStop hook. After the deadline, it keeps running until the container has stopped."""


class ContainerKiller:
    """Stops the containers of one pod and tracks the stops in progress.

    A repeated request can shorten a container's grace period but never extend it.
    """

    def __init__(
        self,
        clock: Clock,
        run_pre_stop: Callable[[Kill], Coroutine[None, None, None]],
        stop_container: Callable[[str, float], Awaitable[None]],
        on_done: Callable[[], None],
    ) -> None:
        self._run_pre_stop = run_pre_stop
        self._stop_container = stop_container
        self._on_done = on_done
        self._tasks = Tasks(clock)
        self._stops: dict[str, _Stop] = {}

    def kill(self, action: Kill) -> bool:
        """Start stopping a container, and return False if it was already being stopped.

        The `on_done` callback is called when the stop has finished.
        """
        deadline_s = asyncio.get_running_loop().time() + action.grace_s
        new = _Stop(deadline_s, action.min_grace_s, asyncio.Event())
        stop = self._stops.setdefault(action.container_id, new)
        if action.may_signal:
            stop.may_signal.set()
        if stop.task is not None:
            is_earlier = deadline_s < stop.deadline_s - _TOLERANCE_S
            if not is_earlier and action.min_grace_s >= stop.min_grace_s:
                return False
            stop.task.cancel()
            stop.deadline_s, stop.min_grace_s = deadline_s, action.min_grace_s
        stop.task = self._tasks.keep("kill", partial(self._kill, action, stop), action.name)
        return stop is new

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _kill(self, action: Kill, stop: _Stop) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(stop.deadline_s):
                if action.grace_s > 0 and stop.hook is None:
                    stop.hook = self._tasks.run("preStop", self._run_pre_stop(action), action.name)
                    await asyncio.wait([stop.hook])
                await stop.may_signal.wait()
        remaining_s = stop.deadline_s - asyncio.get_running_loop().time()
        await self._stop_container(action.container_id, max(stop.min_grace_s, remaining_s))
        if stop.hook is not None:
            stop.hook.cancel()
        del self._stops[action.container_id]
        self._on_done()
