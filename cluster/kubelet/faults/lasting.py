"""Keeps a fault applied to the selected containers of a pod, even when they restart."""

from __future__ import annotations

import asyncio
import time
import uuid
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from actors.errors import ActorError
from actors.injection import Injection
from actors.tasks import Tasks, end
from cluster.engine.executors.bundle import Json
from cluster.engine.interface.containers import Container
from cluster.kubelet.faults import helper_pool, targets
from cluster.kubelet.faults.helper_pool import HelperPool, Rule
from cluster.kubelet.faults.targets import TargetContainer, TargetPod

_POLL_S = 0.05
_MARGIN_S = 1.0
"""The kubelet removes a fault on time. If it hangs, the helper does so after this extra delay."""


@dataclass(frozen=True)
class Plan:
    """The helper process and settings with which a fault is applied to one container."""

    helper: str
    """A module of `helpers`."""
    settings: Json = field(default_factory=dict)
    record: Json = field(default_factory=dict)
    """What the helper needs to know about the container."""
    variant: str = ""
    """Distinguishes several helpers of one module for one container."""


Planner = Callable[[TargetContainer, Injection], Awaitable[Plan | None]]
"""Plans a fault without side effects.

Returns None if the fault does not apply to the container, and raises ActorError if the fault cannot
work.
"""


class LastingFault:
    def __init__(
        self, pool: HelperPool, pod: TargetPod, injection: Injection, planner: Planner
    ) -> None:
        self._pool, self._pod, self._injection, self._planner = pool, pod, injection, planner
        self._key = uuid.uuid4().hex
        self._begun_s: float | None = None
        self._paths: dict[str, str] = {}
        """The helper's record by container ID; "" if the container has no helper."""
        self._following: list[asyncio.Task[None]] = []

    async def check(self) -> None:
        for container in self._pod.running():
            await self._plan(container)

    async def begin(self, tasks: Tasks, *, follows_restarts: bool) -> None:
        try:
            for container in self._pod.running():
                await self._apply(container)
        except BaseException:
            await self.undo()
            raise
        self._begun_s = time.monotonic()
        following = self._follow() if follows_restarts else self._end_with_containers()
        self._following.append(tasks.run("pod fault", following, str(self._pod)))

    async def undo(self) -> None:
        await end(*self._following)
        await asyncio.gather(*(self._pool.remove(p, self._key) for p in self._paths.values() if p))

    async def _plan(self, container: Container) -> tuple[TargetContainer, Plan] | None:
        if (target := await targets.locate(self._pod, container)) is None:
            return None
        try:
            plan = await self._planner(target, self._injection)
        except (FileNotFoundError, ProcessLookupError):  # The container has just exited.
            return None
        except OSError as error:
            raise ActorError(f"failed to inspect {target}: {error}") from error
        return None if plan is None else (target, plan)

    async def _apply(self, container: Container) -> None:
        self._paths[container.container_id] = ""
        if (planned := await self._plan(container)) is None:
            return
        target, plan = planned
        name = f"{plan.helper}{plan.variant}-{container.container_id}"
        path = helper_pool.record_path(self._pod.node.data_dir, container.pod_uid, name)
        self._paths[container.container_id] = path
        process = {"helper": plan.helper, "pid": target.pid, "start_ticks": target.start_ticks}
        passed_s = 0.0 if self._begun_s is None else time.monotonic() - self._begun_s
        settings = plan.settings | {"for_s": self._injection.for_s - passed_s + _MARGIN_S}
        rule = Rule(self._key, settings, self._injection.observed, self._warner(container))
        try:
            await self._pool.add(path, plan.record | process, rule)
        except OSError as error:
            if await targets.locate(self._pod, container) is not None:
                text = f"failed to inject {self._injection.fault} into {target}: {error}"
                raise ActorError(text) from error

    def _warner(self, container: Container) -> Callable[[str], None]:
        def warn(text: str) -> None:
            self._injection.warn(text)
            message = f"{self._injection.fault}: {text}"
            self._pod.runner.warn("FaultIncomplete", message, container.name)

        return warn

    async def _end_with_containers(self) -> None:
        while any(c.container_id in self._paths for c in self._pod.running()):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        self._injection.ended_s = asyncio.get_running_loop().time()

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(_POLL_S)
            for container in self._pod.running():
                if container.container_id not in self._paths:
                    try:
                        await self._apply(container)
                    except ActorError as error:
                        self._warner(container)(str(error))
