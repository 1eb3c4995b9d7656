"""Reads the host's usage from /proc and from the file system of the kubelet's directory.

If several nodes share a host, each reports the usage and capacity of the whole host.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, field

from cluster.engine.cgroups import allowance
from cluster.kubelet.stats import pressure
from cluster.kubelet.stats.pressure import Pressures

_TICK_NS = 10**9 // os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class FileSystem:
    capacity_bytes: int
    available_bytes: int
    used_bytes: int
    inodes: int
    inodes_free: int


@dataclass(frozen=True)
class Traffic:
    """The counters of one direction in /proc/net/dev."""

    bytes: int
    packets: int
    errors: int
    dropped: int


@dataclass(frozen=True)
class Interface:
    name: str
    received: Traffic
    sent: Traffic

    def reversed(self, name: str) -> Interface:
        """Return the counters as seen from the other end of the veth pair."""
        return Interface(name, received=self.sent, sent=self.received)


@dataclass(frozen=True)
class NodeUsage:
    """The host's resource usage. `cpu_ns` is the total time of all CPUs since `booted_at_s`."""

    cpu_ns: int
    booted_at_s: float
    memory_bytes: int
    available_bytes: int
    file_system: FileSystem
    interfaces: tuple[Interface, ...]
    processes: int
    processes_max: int
    pressure: Pressures = field(default_factory=dict)
    swap_bytes: int = 0
    swap_free_bytes: int = 0
    rss_bytes: int = 0
    page_faults: int = 0
    major_page_faults: int = 0

    @property
    def working_set_bytes(self) -> int:
        """The memory that cannot be reclaimed immediately."""
        return self.memory_bytes - self.available_bytes


def read(folder: str) -> NodeUsage:
    """Read the host's usage. `folder` is the kubelet's data directory."""
    cpu_ns, booted_at_s = _processors()
    memory_bytes, available_bytes = memory()
    return NodeUsage(
        cpu_ns,
        booted_at_s,
        memory_bytes,
        available_bytes,
        _file_system(folder),
        tuple(_interfaces()),
        sum(name.isdigit() for name in os.listdir("/proc")),
        int(_text("/proc/sys/kernel/pid_max")),
        pressure.of_machine(),
        *swap(),
        min(_memory_bytes().get("AnonPages", 0), memory_bytes - available_bytes),
        *_page_faults(),
    )


def _page_faults() -> tuple[int, int]:
    """Return the numbers of all and of major page faults. Sandboxed kernels report none."""
    try:
        counters = dict(line.split() for line in _text("/proc/vmstat").splitlines())
    except OSError:
        return 0, 0
    return int(counters.get("pgfault", 0)), int(counters.get("pgmajfault", 0))


def _processors() -> tuple[int, float]:
    busy_ticks, booted_at_s = 0, 0.0
    for line in _text("/proc/stat").splitlines():
        name, _, rest = line.partition(" ")
        if name == "cpu":
            user, nice, system, _idle, _waiting, irq, soft_irq, steal = map(int, rest.split()[:8])
            busy_ticks = user + nice + system + irq + soft_irq + steal
        elif name == "btime":
            booted_at_s = float(rest)
    return busy_ticks * _TICK_NS, booted_at_s


def _memory_bytes() -> dict[str, int]:
    pairs = (line.split(":") for line in _text("/proc/meminfo").splitlines())
    return {name: int(rest.split()[0]) * 1024 for name, rest in pairs}


def swap() -> tuple[int, int]:
    """Return the total and free swap in bytes."""
    found = _memory_bytes()
    return found.get("SwapTotal", 0), found.get("SwapFree", 0)


def memory() -> tuple[int, int]:
    """Return the total and available memory in bytes."""
    found = _memory_bytes()
    total, available = found["MemTotal"], found["MemAvailable"]
    allowed = allowance.memory()
    if allowed is None or allowed.limit_bytes >= total:
        return total, available
    return allowed.limit_bytes, min(available, allowed.available_bytes)


def _file_system(folder: str) -> FileSystem:
    found = os.statvfs(folder)
    size = found.f_frsize
    return FileSystem(
        found.f_blocks * size,
        found.f_bavail * size,
        (found.f_blocks - found.f_bfree) * size,
        found.f_files,
        found.f_ffree,
    )


def _interfaces() -> Iterator[Interface]:
    for line in _text("/proc/net/dev").splitlines()[2:]:
        name, _, rest = line.partition(":")
        numbers = list(map(int, rest.split()))
        if name.strip() != "lo":
            yield Interface(name.strip(), Traffic(*numbers[:4]), Traffic(*numbers[8:12]))


def _text(path: str) -> str:
    with open(path, encoding="utf-8") as file:
        return file.read()
