"""Updates the cpusets of running containers as exclusive CPUs are assigned and released."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable

from actors.seams import Clock
from cluster.engine.interface.containers import Resizable, Resources, Runtime
from cluster.kubelet.pods import pod_worker
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

PERIOD_S = 1.0


class CpuEnforcement:
    """Keeps the cpusets of running containers in line with the CPU manager's assignments.

    `pods` returns the node's pods with their allocated resources.
    """

    def __init__(
        self,
        clock: Clock,
        runtime: Runtime,
        pods: Callable[[], Iterable[Object]],
        resources_of: Callable[[Object, Object], Resources],
    ) -> None:
        self._clock, self._runtime = clock, runtime
        self._pods, self._resources_of = pods, resources_of
        self._applied: dict[str, str] = {}
        """The applied CPU list by container ID."""

    async def run(self) -> None:
        while True:
            await self.once()
            await self._clock.sleep(PERIOD_S)

    async def once(self) -> None:
        before, self._applied = self._applied, {}
        for pod in list(self._pods()):
            specs = {each["name"]: each for each in pod_worker.all_containers(pod)}
            for found in self._runtime.containers(pod["metadata"]["uid"]):
                if found.running and found.name in specs:
                    wanted = self._resources_of(pod, specs[found.name])
                    await self._apply(found.container_id, wanted, before)

    async def _apply(self, container_id: str, wanted: Resources, before: dict[str, str]) -> None:
        if before.get(container_id) != wanted.cpus and isinstance(self._runtime, Resizable):
            try:
                await self._runtime.resize(container_id, wanted)
            except OSError as error:  # It may have exited. Otherwise the next round retries.
                log.info(
                    "failed to set CPUs %s for container %s: %s", wanted.cpus, container_id, error
                )
                return
        self._applied[container_id] = wanted.cpus
