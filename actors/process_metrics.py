"""Prometheus' standard metrics of the current process."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator, Mapping


def lines() -> Iterator[str]:
    """Yield the metrics in Prometheus' text format."""
    for name, value in _process().items():
        yield f"# TYPE {name} {'counter' if name.endswith('_total') else 'gauge'}"
        yield f"{name} {value!r}"


def _process() -> Mapping[str, float]:
    used = resource.getrusage(resource.RUSAGE_SELF)
    with open("/proc/self/statm", encoding="utf-8") as file:
        pages = int(file.read().split()[1])
    return {
        "process_cpu_seconds_total": used.ru_utime + used.ru_stime,
        "process_resident_memory_bytes": pages * os.sysconf("SC_PAGE_SIZE"),
        "process_open_fds": len(os.listdir("/proc/self/fd")),
        "process_start_time_seconds": _started_s(),
    }


def _started_s() -> float:
    """Return the start as Unix time. The kernel counts it from the boot."""
    with open("/proc/self/stat", encoding="utf-8") as file:
        ticks = int(file.read().rpartition(")")[2].split()[19])
    with open("/proc/stat", encoding="utf-8") as file:
        booted_s = next(int(line.split()[1]) for line in file if line.startswith("btime"))
    return booted_s + ticks / os.sysconf("SC_CLK_TCK")
