"""The events with which an operation reports its progress."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True)
class Event:
    """`started` is followed by any `detail`, then by `finished` or `failed` with the same text."""

    kind: Literal["started", "detail", "finished", "failed", "message", "warning"]
    text: str


class Progress:
    """Passes an operation's events to a listener."""

    def __init__(self, listener: Callable[[Event], object] = lambda _event: None) -> None:
        self._listener, self._started_s, self._last_detail = listener, time.monotonic(), ""

    @contextlib.contextmanager
    def step(self, title: str) -> Iterator[None]:
        self._last_detail = ""
        self._listener(Event("started", title))
        try:
            yield
        except BaseException:
            self._listener(Event("failed", title))
            raise
        self._listener(Event("finished", title))

    def detail(self, text: str) -> None:
        """Report what the current step is waiting for."""
        if text != self._last_detail:
            self._last_detail = text
            self._listener(Event("detail", text))

    def say(self, text: str) -> None:
        self._listener(Event("message", text))

    def warn(self, text: str) -> None:
        self._listener(Event("warning", text))

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self._started_s
