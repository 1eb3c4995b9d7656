"""Serves the stats and metrics pages, measuring on demand."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace

from actors import failures, prometheus
from actors.seams import Seams
from cluster.engine.interface.containers import HostProcesses, NetworkedRuntime, Runtime
from cluster.engine.sandboxes.pod_networks import LINK, PREFIX, link_name
from cluster.http import component_metrics
from cluster.kubelet.cgroups.pods import PodGroups
from cluster.kubelet.stats import disk_io, exposition, node_usage, pressure, summary
from cluster.kubelet.stats.disk_io import DiskIo
from cluster.kubelet.stats.node_usage import Interface
from cluster.kubelet.stats.snapshot import (
    ContainerUsage,
    PodUsage,
    Snapshot,
    VolumeUsage,
    rates,
)
from cluster.kubelet.stats.terminations import Terminations
from cluster.machinery.meta import Object

Page = Callable[[], Awaitable[tuple[bytes, str]]]
"""Returns a body and its content type."""

KEPT_S = 1.0
"""Requests within this time share one measurement."""
BASE_S = 10.0
"""The approximate window for the summary's rates."""


async def _no_volumes(_uid: str) -> tuple[VolumeUsage, ...]:
    return ()


class StatsPages:
    def __init__(
        self,
        seams: Seams,
        runtime: Runtime,
        pods: Callable[[], Sequence[Object]],
        node_name: str,
        folder: str,
        volumes: Callable[[str], Awaitable[tuple[VolumeUsage, ...]]] = _no_volumes,
        terminations: Terminations | None = None,
        groups: PodGroups | None = None,
        more: Callable[[], Iterable[str]] = tuple,
    ) -> None:
        """Set up the stats and metrics endpoints.

        `folder` is the data directory. `volumes` returns a pod's volume usage, given its UID.
        `more` returns additional lines for /metrics from other components.
        """
        self._volumes, self._terminations = volumes, terminations or Terminations()
        self._seams, self._runtime, self._pods = seams, runtime, pods
        self._name, self._folder, self._groups = node_name, folder, groups
        self._more = more
        self._newest: Snapshot | None = None
        self._base: Snapshot | None = None
        self._measuring = asyncio.Lock()
        self._failures = failures.of_component()

    @property
    def pages(self) -> Mapping[str, Page]:
        return {
            "/stats/summary": self._summary,
            "/metrics": self._own,
            "/metrics/resource": self._resource,
            "/metrics/cadvisor": self._cadvisor,
        }

    async def _summary(self) -> tuple[bytes, str]:
        now = await self.measured()
        body = json.dumps(summary.document(now, rates(now, self._base))).encode()
        return body, "application/json"

    async def _resource(self) -> tuple[bytes, str]:
        now = await self.measured()
        return exposition.text(exposition.resource(now), now.at_s), prometheus.CONTENT_TYPE

    async def _cadvisor(self) -> tuple[bytes, str]:
        now = await self.measured()
        counters = {
            each.container.container_id: await self._disk_io(pod.uid, each.container.container_id)
            for pod in now.pods
            for each in pod.containers
        }
        families = *exposition.cadvisor(now), *exposition.disk_io(now, counters, disk_io.of_host())
        return exposition.text(families, now.at_s), prometheus.CONTENT_TYPE

    async def _disk_io(self, uid: str, container_id: str) -> DiskIo:
        directories = self._groups.v2_directories(uid, [container_id])[1] if self._groups else {}
        if directories and (counters := disk_io.of_cgroup(directories[container_id])) is not None:
            return counters
        runtime = self._runtime
        with contextlib.suppress(OSError):  # The container has exited.
            if isinstance(runtime, HostProcesses) and (pid := await runtime.host_pid(container_id)):
                return await asyncio.to_thread(disk_io.of_processes, pid, self._folder)
        return {}

    async def _own(self) -> tuple[bytes, str]:
        ends = self._terminations.counts
        families = exposition.own(await self.measured(), ends)
        more = [*component_metrics.lines(), *self._failures.lines(), *self._more()]
        return exposition.text(families) + prometheus.page(more).encode(), prometheus.CONTENT_TYPE

    async def measured(self) -> Snapshot:
        """Return a snapshot that is at most `KEPT_S` old."""
        async with self._measuring:
            newest, now_s = self._newest, self._seams.clock.wall()
            if newest is not None and 0 <= now_s - newest.at_s < KEPT_S:
                return newest
            if self._base is None or not 0 <= now_s - self._base.at_s <= BASE_S:
                self._base = newest
            self._newest = await self._measure()
            return self._newest

    async def _measure(self) -> Snapshot:
        node = await asyncio.to_thread(node_usage.read, self._folder)
        usage = await self._runtime.usage()
        links = {each.name: each for each in node.interfaces}
        apart = tuple(each for each in node.interfaces if not each.name.startswith(PREFIX))
        pods = []
        for pod in self._pods():
            uid = pod["metadata"]["uid"]
            found = self._runtime.containers(uid)
            running = [c for c in found if c.container_id in usage]
            ids = [c.container_id for c in running]
            whole = pressure.NONE
            parts: Mapping[str, pressure.Pressures] = {}
            if self._groups is not None and self._groups.tree.version == 2:
                whole, parts = await asyncio.to_thread(pressure.of_pod, self._groups, uid, ids)
            used = [ContainerUsage(c, usage[c.container_id], parts.get(c.container_id, {}))
                    for c in running]  # fmt: skip
            volumes, own = await self._volumes(uid), self._interface(uid, links)
            pods.append(PodUsage(pod, tuple(used), volumes, own, whole))
        node = replace(node, interfaces=apart)
        return Snapshot(self._seams.clock.wall(), self._name, node, tuple(pods))

    def _interface(self, uid: str, links: Mapping[str, Interface]) -> Interface | None:
        """Return a pod's network counters, read from the node's end of its veth pair."""
        if not isinstance(self._runtime, NetworkedRuntime) or not (
            path := self._runtime.network(uid)
        ):
            return None
        node_end = links.get(link_name(path))
        return node_end.reversed(LINK) if node_end is not None else None
