"""Progress output: a spinner with elapsed times on a terminal, plain lines otherwise."""

from __future__ import annotations

import itertools
import os
import sys
import threading
import time

from cluster.lifecycle import progress

_CLEAR = "\r\033[K"


class Progress(progress.Progress):
    """Prints events on standard error, so that standard output stays usable in scripts."""

    def __init__(self, *, quiet: bool = False) -> None:
        super().__init__(self._show)
        self._quiet = quiet
        self._spins = not quiet and sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
        self._steps: list[tuple[str, float]] = []
        """The title and start time of each running step, innermost last."""
        self._detail, self._lock = "", threading.Lock()

    def _show(self, event: progress.Event) -> None:
        with self._lock:
            line = self._apply(event)
            if line is not None and (event.kind == "warning" or not self._quiet):
                print(_CLEAR * self._spins + line, file=sys.stderr, flush=True)

    def _apply(self, event: progress.Event) -> str | None:
        """Update the spinner's state, and return the line to print."""
        match event.kind:
            case "started":
                self._steps.append(step := (event.text, time.monotonic()))
                self._detail = ""
                if not self._spins:
                    return f" - {event.text} ..."
                threading.Thread(target=self._spin, args=(step,), daemon=True).start()
            case "detail":
                self._detail = event.text
            case "finished" | "failed":
                mark = "*" if event.kind == "finished" else "x"
                return f" {mark} {event.text}  {time.monotonic() - self._steps.pop()[1]:.1f} s"
            case "warning":
                return f"warning: {event.text}"
            case "message":
                return event.text
        return None

    def _spin(self, step: tuple[str, float]) -> None:
        title, started_s = step
        for frame in itertools.cycle("|/-\\"):
            time.sleep(0.1)
            with self._lock:
                if step not in self._steps:
                    return
                if step == self._steps[-1]:
                    line = f" {frame} {title}  {time.monotonic() - started_s:.1f} s  {self._detail}"
                    print(_CLEAR + line[:100], end="", file=sys.stderr, flush=True)
