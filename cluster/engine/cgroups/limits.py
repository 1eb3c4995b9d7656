"""Converts resource limits to the values of cgroup v1 and v2 files.

The conversions follow Kubernetes (pkg/kubelet/cm/helpers_linux.go) and, for v2, runc. This module
performs no I/O.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from cluster.engine.interface.containers import Resources

PERIOD_US = 100_000
_QUOTA_US_MIN = 1000
SHARES_MIN, SHARES_MAX = 2, 262_144
UNLIMITED = -1


@dataclass(frozen=True)
class Limits:
    """The resource limits of a cgroup.

    A value of None leaves the limit unchanged, and `UNLIMITED` removes it. The CPU quota applies to
    a period of 100 ms.
    """

    cpu_shares: int | None = None
    cpu_quota_us: int | None = None
    memory_bytes: int | None = None
    pids: int | None = None
    kill_together: bool = False
    """On OOM, kill all processes of the cgroup instead of one (v2 only)."""
    swap_bytes: int = 0
    """The swap limit, which is set together with the memory limit (v2 only)."""
    includes_swap: bool = False
    """Whether swapped pages count towards the memory limit (v1 only)."""
    cpus: str = ""
    """A CPU list such as 0-3,8, or "" to keep the current one."""


UNLIMITED_GROUP = Limits(cpu_quota_us=UNLIMITED, memory_bytes=UNLIMITED, includes_swap=True)
"""No limits. The limits of ancestor cgroups still apply."""


@dataclass(frozen=True)
class Setting:
    """The value to write to one file of one controller."""

    controller: str
    file: str
    text: str


def shares(cpu_milli: int) -> int:
    return min(SHARES_MAX, max(SHARES_MIN, cpu_milli * 1024 // 1000))


def quota_us(cpu_milli: int) -> int:
    """Convert millicores to a quota per 100 ms. 0 means no limit."""
    if cpu_milli <= 0:
        return UNLIMITED
    return max(_QUOTA_US_MIN, cpu_milli * PERIOD_US // 1000)


def weight(cpu_shares: int) -> int:
    """Convert v1 cpu.shares (2 to 262144) to v2 cpu.weight (1 to 10000), as in KEP-2254."""
    return 1 + (cpu_shares - SHARES_MIN) * 9999 // (SHARES_MAX - SHARES_MIN)


def v1_settings(limits: Limits) -> list[Setting]:
    found = []
    if limits.cpu_shares is not None:
        found.append(Setting("cpu", "cpu.shares", str(limits.cpu_shares)))
    if limits.cpu_quota_us is not None:
        found.append(Setting("cpu", "cpu.cfs_period_us", str(PERIOD_US)))
        found.append(Setting("cpu", "cpu.cfs_quota_us", str(limits.cpu_quota_us)))
    if limits.memory_bytes is not None:
        text = str(limits.memory_bytes)
        memory = Setting("memory", "memory.limit_in_bytes", text)
        if limits.includes_swap:
            # The limit of memory plus swap can never be the lower one, so it is lifted first.
            with_swap = Setting("memory", "memory.memsw.limit_in_bytes", text)
            found += [replace(with_swap, text=str(UNLIMITED)), memory, with_swap]
        else:
            found.append(memory)
    if limits.pids is not None:
        found.append(Setting("pids", "pids.max", _or_max(limits.pids)))
    return found + _processors(limits)


def _processors(limits: Limits) -> list[Setting]:
    return [Setting("cpuset", "cpuset.cpus", limits.cpus)] if limits.cpus else []


def v2_settings(limits: Limits) -> list[Setting]:
    found = []
    if limits.cpu_shares is not None:
        found.append(Setting("cpu", "cpu.weight", str(weight(limits.cpu_shares))))
    if limits.cpu_quota_us is not None:
        text = f"{_or_max(limits.cpu_quota_us)} {PERIOD_US}"
        found.append(Setting("cpu", "cpu.max", text))
    if limits.memory_bytes is not None:
        found.append(Setting("memory", "memory.max", _or_max(limits.memory_bytes)))
        found.append(Setting("memory", "memory.swap.max", _or_max(limits.swap_bytes)))
    if limits.kill_together:
        found.append(Setting("memory", "memory.oom.group", "1"))
    if limits.pids is not None:
        found.append(Setting("pids", "pids.max", _or_max(limits.pids)))
    return found + _processors(limits)


def _or_max(number: int) -> str:
    return "max" if number == UNLIMITED else str(number)


def container_limits(resources: Resources) -> Limits:
    return Limits(
        cpu_shares=shares(resources.cpu_request_milli),
        cpu_quota_us=quota_us(resources.cpu_limit_milli),
        memory_bytes=resources.memory_limit_bytes or UNLIMITED,
        kill_together=True,
        includes_swap=True,
        swap_bytes=resources.swap_bytes,
        cpus=resources.cpus,
    )
