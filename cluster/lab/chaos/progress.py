"""Publishes the observations of a running experiment while a dashboard is open.

The observations have the format of a result without a verdict, so the report code can render them.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import cast

from actors import state_files
from cluster.lab.chaos.load.history import Call
from cluster.lab.chaos.observations import Observations, timeline
from cluster.lab.results.records import LoadSecond, Progress
from cluster.lab.results.runs import Run

FILE, REQUEST = "progress.json", "progress-requested"
PERIOD_S, REQUEST_S = 0.4, 5.0


def request(folder: str) -> None:
    """Ask running experiments to write progress reports for the next `REQUEST_S` seconds.

    The request is made by touching a file in the cluster directory.
    """
    Path(folder, REQUEST).touch()


def read(run: Run) -> Progress | None:
    return cast(Progress | None, state_files.read_disposable_json(run.directory / FILE, dict))


async def publish(run: Run, observe: Callable[[], Progress]) -> None:
    """Write the run's progress to a file periodically until cancelled.

    Write errors are ignored, because a full disk must not fail the run.
    """
    target, requested = run.directory / FILE, run.directory.parents[1] / REQUEST
    try:
        while True:
            with contextlib.suppress(OSError):
                if time.time() - requested.stat().st_mtime < REQUEST_S:
                    # An fsync would block the loop that measures latencies.
                    state_files.write_disposable_json(target, observe())
            await asyncio.sleep(PERIOD_S)
    finally:
        target.unlink(missing_ok=True)


class LoadTimeline:
    """Computes the rows of `observations.timeline` incrementally, as the list of calls grows."""

    def __init__(self) -> None:
        self._rows: list[LoadSecond] = []

    def until(self, now_s: float, begun_s: float, calls: Sequence[Call]) -> list[LoadSecond]:
        """Return one timeline row for each second that is complete at `now_s`."""
        since_s = begun_s + len(self._rows)
        if seconds := int(now_s - since_s):
            recent = [call for call in calls if since_s <= call.returned_s < since_s + seconds]
            self._rows += timeline(Observations(since_s, now_s, recent))[:seconds]
        return self._rows


def observations(phase: str, seconds: float, timeline: list[LoadSecond] | None = None) -> Progress:
    """Begin a progress report. `seconds` is the length of the time axis in its charts."""
    return {
        "phase": phase,
        "figures": {"seconds": seconds},
        "hasLoad": timeline is not None,
        "timeline": timeline or [],
        "faults": [],
        "checks": [],
        "leaders": [],
    }
