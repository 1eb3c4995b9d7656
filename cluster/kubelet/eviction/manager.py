"""Periodically measures the node, sets its pressure conditions, reclaims space and evicts pods."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from actors import prometheus
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.engine.interface.containers import Runtime, Usage
from cluster.kubelet.eviction import local_storage, measurements, ranking, ray_margin
from cluster.kubelet.eviction.disk import DiskFootprint
from cluster.kubelet.eviction.pressure import Pressure
from cluster.kubelet.eviction.ranking import Candidate
from cluster.kubelet.eviction.thresholds import CONDITIONS, RESOURCES, SignalValue, Threshold
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

REASON, METRIC = "Evicted", "kubelet_evictions"
_MEMORY_PRESSURE_TAINT = "node.kubernetes.io/memory-pressure"


class Endable(Protocol):
    """A running pod that can be evicted. PodRunner implements this."""

    pod: Object
    uid: str

    @property
    def is_ending(self) -> bool:
        """Whether the pod has already been asked to terminate."""
        ...

    @property
    def is_over(self) -> bool: ...

    @property
    def is_inherited(self) -> bool: ...

    def end(self, reason: str, message: str, grace_s: float) -> None: ...


@dataclass(frozen=True)
class Settings:
    """The eviction manager's settings.

    A pressure condition stays set for `transition_s` after the pressure is gone.
    """

    thresholds: Sequence[Threshold]
    period_s: float = 10.0
    transition_s: float = 300.0
    grace_max_s: float = 30.0
    """The maximum grace period for evictions under a soft threshold."""
    ray_kept_free_bytes: int | None = None
    """The available memory below which Ray kills its workers, if it does."""


class EvictionManager:
    """Evicts pods when the node runs low on resources.

    `observe` reads the eviction signals, and `reclaim` frees disk space without evicting pods.
    """

    def __init__(
        self,
        seams: Seams,
        settings: Settings,
        data_dir: str,
        runtime: Runtime,
        runners: Callable[[], Sequence[Endable]],
        observe: Callable[[], Mapping[str, SignalValue]],
        on_conditions: Callable[[], Awaitable[None]],
        reclaim: Callable[[], Awaitable[None]],
    ) -> None:
        self._seams, self._settings, self._data_dir = seams, settings, data_dir
        self._runtime, self._runners = runtime, runners
        self._observe, self._on_conditions, self._reclaim = observe, on_conditions, reclaim
        self._pressure = Pressure()
        self._told: frozenset[str] = frozenset()
        self._counts: Counter[str] = Counter()
        """The number of evicted pods by signal."""
        self._tasks = Tasks(seams.clock)

    def start(self) -> None:
        self._tasks.keep("eviction", self._run)
        if (kept_free_bytes := self._settings.ray_kept_free_bytes) is not None:
            watch = partial(self._watch_memory, ray_margin.threshold(kept_free_bytes))
            self._tasks.keep("eviction ahead of Ray", watch)

    async def stop(self) -> None:
        await self._tasks.stop()

    @property
    def conditions(self) -> frozenset[str]:
        """The active pressure conditions, such as MemoryPressure."""
        now_s = self._seams.clock.now()
        return self._pressure.conditions(now_s, self._settings.transition_s)

    def metrics(self) -> list[str]:
        """Return the metrics as lines of Prometheus text."""
        counts = [({"eviction_signal": signal}, count) for signal, count in self._counts.items()]
        return prometheus.family(METRIC, "counter", counts)

    def refusal(self, pod: Object) -> tuple[str, str] | None:
        """Return (reason, message) if a new pod would add to the current pressure."""
        held = self.conditions
        if not held or ranking.is_critical(pod):
            return None
        if held == {"MemoryPressure"} and _stands_memory_pressure(pod):
            return None
        return REASON, f"The node had condition: [{' '.join(sorted(held))}]. "

    async def _run(self) -> None:
        while True:
            try:
                await self.look()
            except OSError as error:
                log.warning("failed to measure the node's resources: %s", error)
            await self._seams.clock.sleep(self._settings.period_s)

    async def look(self) -> None:
        """Run one eviction pass."""
        found = await asyncio.to_thread(self._observe)
        now_s = self._seams.clock.now()
        self._pressure = self._pressure.after(found, self._settings.thresholds, now_s)
        await self._report_conditions()
        due = self._pressure.due(now_s)
        candidates = await self._candidates(under_pressure=due is not None)
        if any(runner.is_ending and not runner.is_over for runner in self._runners()):
            return  # Wait until the last eviction has freed its resources.
        if due is not None and not await self._made_room(due):
            self._evict_one(candidates, due, found[due.signal])

    async def _report_conditions(self) -> None:
        if self.conditions != self._told:
            log.warning("node pressure conditions: %s", sorted(self.conditions) or "none")
            self._told = self.conditions
            await self._on_conditions()

    async def _watch_memory(self, threshold: Threshold) -> None:
        """Evict for memory alone. A regular pass is too rare, and waits for disks and the API."""
        while True:
            memory = measurements.memory()
            headroom_bytes = memory.available - threshold.limit(memory.capacity)
            if headroom_bytes < 0:
                await self._evict_for_memory(threshold, memory)
            await self._seams.clock.sleep(ray_margin.delay_s(headroom_bytes))

    async def _evict_for_memory(self, threshold: Threshold, memory: SignalValue) -> None:
        if any(runner.is_ending and not runner.is_over for runner in self._runners()):
            return
        usage = await self._runtime.usage()
        candidates = [
            measurements.candidate(runner.pod, self._usages(runner, usage), DiskFootprint(), {})
            for runner in self._runners()
            if not runner.is_over and not ranking.is_critical(runner.pod)
        ]
        if ray_margin.are_to_blame(candidates):
            self._evict_one(candidates, threshold, memory)
            self._pressure = self._pressure.observed(threshold, self._seams.clock.now())
            self._tasks.run("pressure report", self._report_conditions())

    async def _made_room(self, due: Threshold) -> bool:
        """Reclaim unused images and containers, and return whether that relieved disk pressure."""
        if CONDITIONS[due.signal] != "DiskPressure":
            return False
        await self._reclaim()
        found = await asyncio.to_thread(self._observe)
        return not due.is_met(found[due.signal], before=True)

    def _evict_one(
        self, candidates: Sequence[Candidate], due: Threshold, found: SignalValue
    ) -> None:
        runners = {runner.uid: runner for runner in self._runners()}
        for each in ranking.ranked(candidates, RESOURCES[due.signal]):
            runner = runners.get(each.pod["metadata"]["uid"])
            if runner is not None and not ranking.is_critical(each.pod):
                grace_s = 0.0 if due.is_hard else self._settings.grace_max_s
                runner.end(REASON, ranking.message(each, due, found), grace_s)
                self._counts[due.signal] += 1
                return
        log.warning("%s is at %d, but no pod can be evicted", due.signal, found.available)

    async def _candidates(self, *, under_pressure: bool) -> list[Candidate]:
        """Measure the running pods, and return them as candidates for node pressure eviction.

        Pods that exceed their ephemeral storage limits are evicted immediately instead. Without
        pressure, only pods with such limits are measured.
        """
        usage = await self._runtime.usage() if under_pressure else {}
        found = []
        for runner in self._runners():
            if runner.is_ending or runner.is_over:
                continue
            if not (under_pressure or local_storage.has_limits(runner.pod)):
                continue
            volumes = await asyncio.to_thread(measurements.volumes, self._data_dir, runner.pod)
            layers = await asyncio.to_thread(measurements.layers, self._data_dir, runner.pod)
            signal, text = local_storage.violation(
                runner.pod,
                measurements.disk_usage(volumes, layers),
                is_inherited=runner.is_inherited,
            )
            if text and not ranking.is_critical(runner.pod):
                runner.end(REASON, text, self._settings.grace_max_s)
                self._counts[signal] += 1
                continue
            total = sum(volumes.values(), start=DiskFootprint())
            found.append(
                measurements.candidate(runner.pod, self._usages(runner, usage), total, layers)
            )
        return found

    def _usages(self, runner: Endable, usage: Mapping[str, Usage]) -> dict[str, Usage]:
        containers = self._runtime.containers(runner.uid)
        return {c.name: usage[c.container_id] for c in containers if c.container_id in usage}


def _stands_memory_pressure(pod: Object) -> bool:
    """Whether a pod is admitted under memory pressure.

    BestEffort pods are admitted only if they tolerate the memory pressure taint.
    """
    if (pod.get("status") or {}).get("qosClass") != "BestEffort":
        return True
    return any(map(_tolerates, pod["spec"].get("tolerations") or ()))


def _tolerates(toleration: Object) -> bool:
    key, exists = toleration.get("key") or "", toleration.get("operator") == "Exists"
    fits = key == _MEMORY_PRESSURE_TAINT or (not key and exists)
    return fits and toleration.get("effect") in (None, "", "NoSchedule")
