"""Reads the CPU and memory limits of the container, service or job in which this process runs.

A privileged container has no cgroup namespace, so its limits are not at the top of the hierarchy.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass

from cluster.engine.cgroups import detection
from cluster.engine.cgroups.swap import MOUNT

_OWN = "/proc/self/cgroup"
_NO_LIMIT_BYTES = 1 << 60
"""cgroup v1 reports "no limit" as a very large number."""


@dataclass(frozen=True)
class Memory:
    limit_bytes: int
    available_bytes: int
    """Free memory, including reclaimable page cache."""


def memory(mount: str = MOUNT, own: str = _OWN) -> Memory | None:
    """Return the lowest memory limit and the usage below it, or None if there is no limit."""
    limits = [each for each in map(_memory_of, _ancestry("memory", mount, own)) if each]
    if not limits:
        return None
    return Memory(
        min(each.limit_bytes for each in limits), min(each.available_bytes for each in limits)
    )


def cpu_milli(mount: str = MOUNT, own: str = _OWN) -> int | None:
    """Return the lowest CPU quota in millicores, or None if there is no limit."""
    return min(filter(None, map(_cpu_milli_of, _ancestry("cpu", mount, own))), default=None)


def _ancestry(controller: str, mount: str, own: str) -> Iterator[str]:
    """Yield the directories of the cgroups that contain this node's pods, in both versions."""
    paths = dict(detection.own_paths(_text("/", own)))
    unified = list(detection.ancestry(mount, "/", paths.get("", "/")))
    for parent in detection.by_preference(unified):
        if os.access(parent, os.W_OK):  # Pods move there, and leave the limits below it.
            unified = unified[unified.index(parent) :]
            break
    yield from unified
    yield from detection.ancestry(os.path.join(mount, controller), "/", paths.get(controller, "/"))


def _memory_of(directory: str) -> Memory | None:
    limit = _number(directory, "memory.max") or _number(directory, "memory.limit_in_bytes")
    if not limit or limit >= _NO_LIMIT_BYTES:
        return None
    used = _number(directory, "memory.current") or _number(directory, "memory.usage_in_bytes")
    # Like Ray's memory monitor and MemAvailable, this counts the active page cache as available.
    cache = sum(
        _stat(directory, f"total_{name}") or _stat(directory, name)
        for name in ("inactive_file", "active_file")
    )
    return Memory(limit, max(0, limit - max(0, used - cache)))


def _cpu_milli_of(directory: str) -> int | None:
    quota, _, period = _text(directory, "cpu.max").partition(" ")
    quota = quota or _text(directory, "cpu.cfs_quota_us")
    period = period or _text(directory, "cpu.cfs_period_us")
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
        with open(os.path.join(folder, name), encoding="utf-8", errors="surrogateescape") as file:
            return file.read().strip()
    except OSError:
        return ""
