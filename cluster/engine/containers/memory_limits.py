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


async def enforce(
    folder: str, wait: Callable[[float], Awaitable[bool]], kill: Callable[[], Awaitable[None]]
) -> None:
    """Kill a container once it exceeds its limit. `wait` returns True when it has exited."""
    while not await wait(PERIOD_S):
        limit_bytes = read(folder)
        used_bytes = await asyncio.to_thread(measure, folder, limit_bytes)
        if limit_bytes != read(folder):  # The container was resized during the measurement.
            continue
        is_exceeded = 0 < limit_bytes < used_bytes
        with contextlib.suppress(OSError):  # A full disk must not disable the limit.
            if is_exceeded:
                write(folder, limit_bytes, is_exceeded=True)
            views.write_memory(folder, limit_bytes, used_bytes)
        if is_exceeded:
            await kill()
