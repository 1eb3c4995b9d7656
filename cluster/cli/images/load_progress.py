"""Reports the progress of a long `raykube images load` on standard error."""

from __future__ import annotations

import threading
import time

import click

FIRST_REPORT_S = 3.0
_PERIOD_S_MAX = 30.0


class LoadProgress:
    """A context manager that prints the current step, at growing intervals."""

    def __init__(self) -> None:
        self._finished = threading.Event()
        self._reporter = threading.Thread(target=self._report, daemon=True)
        self.begin("loading")

    def __enter__(self) -> LoadProgress:
        self._reporter.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._finished.set()
        self._reporter.join()

    def begin(self, step: str, total_bytes: int = 0) -> None:
        self._step, self._total_bytes, self._done_bytes = step, total_bytes, 0

    def advance(self, size_bytes: int) -> None:
        self._done_bytes += size_bytes

    def _report(self) -> None:
        started_s, wait_s = time.monotonic(), FIRST_REPORT_S
        while not self._finished.wait(wait_s):
            total = f" of {self._total_bytes / 1e6:.0f}" if self._total_bytes else ""
            amount = f": {self._done_bytes / 1e6:.0f}{total} MB" if self._done_bytes else ""
            click.echo(f"{self._step}{amount} ({time.monotonic() - started_s:.0f} s)", err=True)
            wait_s = min(1.25 * wait_s, _PERIOD_S_MAX)
