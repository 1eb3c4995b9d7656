"""Measures how much a lack of CPU slowed this host, so that the subject is not blamed for it."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
from collections import deque
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from cluster.lab.results.claims import Counterexample

STARVED = 8.0
"""The slowdown from which a host counts as starved."""
SWITCH = "RAYKUBE_EXCUSE_STARVATION"
PERIOD_S = 0.5
MARGIN_S = 2.0
SAMPLES_MAX = 200_000


class Sample(NamedTuple):
    at_s: float
    tasks_per_cpu: float
    running_s: float
    waiting_s: float
    """The total time that the sampling thread has spent in a run queue."""


class HostLoad:
    def __init__(self) -> None:
        self.samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        self.cpus = os.cpu_count() or 1

    async def run(self, now: Callable[[], float]) -> None:
        """Sample the host until cancelled. Without scheduler statistics, there are no samples."""
        if os.environ.get(SWITCH) == "0":
            return
        with contextlib.suppress(OSError, ValueError, IndexError):
            while True:
                tasks = Path("/proc/loadavg").read_bytes().split()[3].partition(b"/")[0]
                times_ns = Path("/proc/thread-self/schedstat").read_bytes().split()
                running_s, waiting_s = (int(each) / 1e9 for each in times_ns[:2])
                tasks_per_cpu = int(tasks) / self.cpus
                self.samples.append(Sample(now(), tasks_per_cpu, running_s, waiting_s))
                await asyncio.sleep(PERIOD_S)

    def slowdown(self, start_s: float, end_s: float) -> float:
        """Estimate how many times longer a computation took in this period than on an idle host.

        Each of two measurements can overstate the slowdown: runnable tasks may have a low priority,
        and a thread that runs briefly waits for whole time slices. So the lower estimate counts.
        """
        samples = [s for s in self.samples if start_s - MARGIN_S <= s.at_s <= end_s + MARGIN_S]
        if not samples or samples[-1].running_s == samples[0].running_s:
            return 1.0
        running_s = samples[-1].running_s - samples[0].running_s
        waiting_s = samples[-1].waiting_s - samples[0].waiting_s
        tasks_per_cpu = fmean(sample.tasks_per_cpu for sample in samples)
        return max(1.0, min(tasks_per_cpu, 1 + waiting_s / running_s))

    def explain(self, failure: Counterexample) -> str:
        """Return an explanation if starvation alone can have caused a failure, or else ""."""
        if math.isinf(failure.excess):
            return ""
        slowdown = self.slowdown(failure.start_s, failure.end_s)
        if slowdown < max(STARVED, failure.excess):
            return ""
        return (
            f"the host was starved of CPU, and about {slowdown:.0f} times slower than when idle; "
            "repeat the run on a less busy host"
        )
