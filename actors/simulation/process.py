"""One run of a program on a simulated host. After a kill, none of its callbacks run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


class Process:
    """A simulated process. All of its timers and messages are delivered through `run`."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.alive = True
        self.paused = False
        self._deferred: list[tuple[Callable[..., Any], tuple[Any, ...]]] = []

    def run(self, callback: Callable[..., Any], *args: Any) -> None:
        """Run a callback now, defer it while the process is paused, or drop it if it is dead."""
        if not self.alive:
            return
        if self.paused:
            self._deferred.append((callback, args))
        else:
            callback(*args)

    def pause(self) -> None:
        """Pause the process as SIGSTOP does. Its clock keeps running."""
        self.paused = True

    def resume(self) -> None:
        self.paused = False
        deferred, self._deferred = self._deferred, []
        for callback, args in deferred:
            self.run(callback, *args)

    def kill(self) -> None:
        self.alive, self._deferred = False, []
