"""Enforces the memory limits of containers that have no cgroup, by measuring their processes.

The limit is in the bundle's `memory.json`, which also records a kill for exceeding it. The
container reads its limit and usage in the files of `cgroups.views`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable

from actors import state_files
from actors.tasks import Tasks
from cluster.engine import records
from cluster.engine.cgroups import views
from cluster.engine.containers import process_usage

PERIOD_S = 1.0


def read(folder: str) -> int:
    """Return a container's limit in bytes, or 0 if it has none."""
    return int((records.read_json(folder, records.MEMORY) or {}).get("limit_bytes", 0))


def write(folder: str, limit_bytes: int, *, is_exceeded: bool = False) -> None:
    record = {"limit_bytes": limit_bytes, "is_exceeded": is_exceeded}
    state_files.write_disposable_json(os.path.join(folder, records.MEMORY), record)


def measure(folder: str, limit_bytes: int) -> int:
    """Return a container's usage, which is exact from half of `limit_bytes`. This blocks."""
    shim = records.process_of(folder)
    if shim is None or not shim.is_alive():
        return 0
    # The estimate is quick, but counts file pages, and the pages of a fork once for each process.
    estimate_bytes = process_usage.of_tree(folder, shim.pid).working_set_bytes
    if not limit_bytes or estimate_bytes <= limit_bytes // 2:
        return estimate_bytes
    return process_usage.unreclaimable_bytes(folder, shim.pid)


class Enforcer:
    """Kills containers that exceed their limits. `kill` takes a container's ID."""

    def __init__(self, tasks: Tasks, kill: Callable[[str], Awaitable[None]]) -> None:
        self._tasks = tasks
        self._kill = kill
        self._containers: dict[str, process_usage.ActivityMonitor] = {}
        self._measuring: set[str] = set()
        self._polling: asyncio.Task[None] | None = None

    def add(self, container_id: str, folder: str) -> None:
        """Enforce the limit of a running container, if it has one. Call this after a resize too."""
        if not read(folder):
            return
        self._containers[container_id] = process_usage.ActivityMonitor(folder)
        if self._polling is None or self._polling.done():
            self._polling = self._tasks.keep("memory limits", self._poll)

    def discard(self, container_id: str) -> None:
        self._containers.pop(container_id, None)

    async def _poll(self) -> None:
        while self._containers:
            await asyncio.sleep(PERIOD_S)
            for container_id, monitor in self._containers.items():
                if container_id not in self._measuring and monitor.has_run():
                    # Reading /proc can block, which must not delay the other containers.
                    self._measuring.add(container_id)
                    check = self._check(container_id, monitor)
                    self._tasks.run("memory limit", check, container_id)

    async def _check(self, container_id: str, monitor: process_usage.ActivityMonitor) -> None:
        folder = monitor.folder

        def measure_and_list(limit_bytes: int) -> int:
            monitor.list_processes()
            return measure(folder, limit_bytes)

        try:
            limit_bytes = read(folder)
            used_bytes = await asyncio.to_thread(measure_and_list, limit_bytes)
            if limit_bytes != read(folder):  # The container was resized during the measurement.
                return
            is_exceeded = 0 < limit_bytes < used_bytes
            with contextlib.suppress(OSError):  # A full disk must not disable the limit.
                if is_exceeded:
                    write(folder, limit_bytes, is_exceeded=True)
                views.write_memory(folder, limit_bytes, used_bytes)
            if is_exceeded:
                await self._kill(container_id)
        finally:
            self._measuring.discard(container_id)
