"""Measures how long a process has waited for a CPU, to distinguish starvation from a hang."""

from __future__ import annotations

import os


def of_process(pid: int) -> float:
    """Return the total run queue wait of the process's most starved thread, in seconds.

    The result is 0 if the process has exited or the kernel has no scheduler statistics.
    """
    folder = f"/proc/{pid}/task"
    try:
        return max(_of_thread(f"{folder}/{thread}/schedstat") for thread in os.listdir(folder))
    except (OSError, ValueError):
        return 0.0


def _of_thread(path: str) -> float:
    try:
        with open(path, encoding="utf-8") as file:
            return int(file.read().split()[1]) / 1e9
    except (OSError, IndexError):  # The thread has just exited.
        return 0.0


class CpuWait:
    """Tracks the combined CPU wait of a probed process and of the process that probes it."""

    def __init__(self, pid: int) -> None:
        self._pids = {pid, os.getpid()}
        self._last_s = self._total_s()

    def _total_s(self) -> float:
        return sum(map(of_process, self._pids))

    def since_last_s(self) -> float:
        """Return the CPU wait time in seconds that has accumulated since the last call."""
        total_s = self._total_s()
        added_s, self._last_s = max(0.0, total_s - self._last_s), total_s
        return added_s
