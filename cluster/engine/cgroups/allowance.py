"""Reads the CPU and memory limits of the container that this process may be running in."""

from __future__ import annotations

import os
from dataclasses import dataclass

from cluster.engine.cgroups.swap import MOUNT

_NO_LIMIT_BYTES = 1 << 60
"""cgroup v1 reports "no limit" as a very large number."""


@dataclass(frozen=True)
class Memory:
    limit_bytes: int
    available_bytes: int
    """Free memory, including reclaimable page cache."""


def memory(mount: str = MOUNT) -> Memory | None:
    """Return the memory limit and usage, or None if there is no limit."""
    v1 = os.path.join(mount, "memory")
    limit = _number(mount, "memory.max") or _number(v1, "memory.limit_in_bytes")
    if not limit or limit >= _NO_LIMIT_BYTES:
        return None
    used = _number(mount, "memory.current") or _number(v1, "memory.usage_in_bytes")
    # Like Ray's memory monitor and MemAvailable, this counts the active page cache as available.
    cache = sum(
        _stat(mount, name) or _stat(v1, f"total_{name}")
        for name in ("inactive_file", "active_file")
    )
    return Memory(limit, max(0, limit - max(0, used - cache)))


def cpu_milli(mount: str = MOUNT) -> int | None:
    """Return the CPU quota in millicores, or None if there is no limit."""
    v1 = os.path.join(mount, "cpu")
    quota, _, period = _text(mount, "cpu.max").partition(" ")
    quota, period = quota or _text(v1, "cpu.cfs_quota_us"), period or _text(v1, "cpu.cfs_period_us")
    if not quota.isdigit() or not period.isdigit():  # "max", -1 or a missing file.
        return None
    return int(quota) * 1000 // int(period)


def _stat(folder: str, name: str) -> int:
    pairs = (line.partition(" ")[::2] for line in _text(folder, "memory.stat").splitlines())
    return next((int(value) for key, value in pairs if key == name), 0)


def _number(folder: str, name: str) -> int:
    text = _text(folder, name)
    return int(text) if text.isdigit() else 0


def _text(folder: str, name: str) -> str:
    try:
        with open(os.path.join(folder, name), encoding="utf-8") as file:
            return file.read().strip()
    except OSError:
        return ""
