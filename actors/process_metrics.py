"""Measures a process's resource usage, and exports the standard Prometheus metrics."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from actors import process_files, prometheus

_SAMPLE_S = 0.5


def lines() -> Iterator[str]:
    """Yield the metrics in Prometheus' text format."""
    for name, value in _process().items():
        kind = "counter" if name.endswith("_total") else "gauge"
        yield from prometheus.family(name, kind, [({}, value)])


def open_files(process: Path) -> Iterator[str]:
    """Yield the targets of a process's descriptors, given its directory in /proc."""
    for number in os.listdir(process / "fd"):
        with contextlib.suppress(FileNotFoundError):  # The descriptor was closed meanwhile.
            yield os.readlink(f"{process}/fd/{number}")


class Usage:
    """Measures the CPU usage between two samples."""

    def __init__(self) -> None:
        self._wall_s, self._cpu_s, self._idle_s = time.monotonic(), time.process_time(), _idle_s()
        self._cores = os.cpu_count() or 1
        self._percents = {"cpu_percent": 0}

    def sample(self) -> dict[str, int]:
        """Return the resident memory, and the CPU usage in percent of one core.

        `host_busy_percent` is the share of time in which the host's CPUs were not idle.
        """
        if (elapsed_s := time.monotonic() - self._wall_s) >= _SAMPLE_S:
            cpu_s, idle_s = time.process_time(), _idle_s()
            self._percents = {"cpu_percent": round(100 * (cpu_s - self._cpu_s) / elapsed_s)}
            if idle_s and self._idle_s:
                idle_share = (idle_s - self._idle_s) / elapsed_s / self._cores
                self._percents["host_busy_percent"] = max(0, round(100 * (1 - idle_share)))
            self._wall_s, self._cpu_s, self._idle_s = self._wall_s + elapsed_s, cpu_s, idle_s
        try:
            return {**self._percents, "memory_bytes": _resident_bytes()}
        except OSError:  # A process without free file descriptors must still report its health.
            return {**self._percents}


def _idle_s() -> float:
    """Return the idle time of all CPUs, or 0 if it is unknown. /proc/stat costs more to read."""
    try:
        with open("/proc/uptime", "rb", buffering=0) as file:
            return float(file.read(64).split()[1])
    except OSError:
        return 0.0


def _resident_bytes() -> int:
    with open("/proc/self/statm", "rb", buffering=0) as file:
        return int(file.read(256).split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _process() -> Mapping[str, float]:
    return {
        "process_cpu_seconds_total": time.process_time(),
        "process_resident_memory_bytes": _resident_bytes(),
        "process_open_fds": len(os.listdir("/proc/self/fd")),
        "process_start_time_seconds": _started_s(),
    }


def _started_s() -> float:
    """Return the process's start time as a Unix time. The kernel reports it relative to boot."""
    ticks = process_files.stat("self").start_ticks
    with open("/proc/stat", encoding="utf-8") as file:
        booted_s = next(int(line.split()[1]) for line in file if line.startswith("btime"))
    return booted_s + ticks / os.sysconf("SC_CLK_TCK")
