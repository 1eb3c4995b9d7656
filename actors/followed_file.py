"""Reloads a configuration file when it changes.

If the new content is invalid, the previous content stays in use and `problem` describes the error.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from actors.seams.clock import Clock

log = logging.getLogger(__name__)

INTERVAL_S = 10.0
Use = Callable[[bytes], Awaitable[None]]
"""Applies new content. Raises ValueError, LookupError or TypeError if the content is invalid."""


@dataclass(frozen=True)
class Reloads:
    """A count of either successful or failed reloads, and the time of the most recent one."""

    count: int
    last_s: float


class FollowedFile:
    """Polls a file and applies its content when it changes.

    The caller must apply the initial content, and then call `run`.
    """

    def __init__(
        self, path: str, clock: Clock, use: Use, interval_s: float = INTERVAL_S, subject: str = ""
    ) -> None:
        """Read the file's initial content. `subject` labels the file in the reload metrics."""
        self._path, self._clock, self._use = Path(path), clock, use
        self._interval_s, self.subject = interval_s, subject
        self._known = self._path.read_bytes()
        self.problem = ""
        self.reloads: dict[Literal["success", "failure"], Reloads] = {}

    @property
    def digest(self) -> str:
        """Return the hexadecimal SHA-256 of the content in use."""
        return hashlib.sha256(self._known).hexdigest()

    async def run(self) -> None:
        while True:
            await self._clock.sleep(self._interval_s)
            await self.look()

    async def look(self) -> None:
        """Apply the file's content if it has changed."""
        try:
            text = self._path.read_bytes()
            if text != self._known:
                await self._use(text)
                log.info("reloaded %s", self._path)
                self._count("success")
        except (OSError, ValueError, LookupError, TypeError) as error:
            if str(error) != self.problem:
                log.error("failed to reload %s, keeping its old content: %s", self._path, error)
                self._count("failure")
            self.problem = str(error) or type(error).__name__
            return
        self._known, self.problem = text, ""

    def _count(self, outcome: Literal["success", "failure"]) -> None:
        before = self.reloads.get(outcome)
        self.reloads[outcome] = Reloads(before.count + 1 if before else 1, self._clock.wall())
