"""Kernel rules that are updated incrementally, with a full rewrite as the fallback."""

from __future__ import annotations

import logging
from collections.abc import Callable

from cluster.netfilter.objects import Objects

log = logging.getLogger(__name__)


class IncrementalRules:
    """A rule set that outlives the process that wrote it."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._is_made = False

    async def change(self, old: Objects, new: Objects, every: Callable[[], Objects]) -> None:
        """Replace `old` with `new`. On OSError, the previous rules stay in effect.

        `every` returns the resulting full set. It is written the first time, after a failure, and
        after another program has flushed the host's rules.
        """
        if self._is_made:
            self._is_made = False
            try:
                await self._alter(old, new)
            except OSError as error:
                log.warning("rewriting all rules of %s: %s", self.name, error)
            else:
                self._is_made = True
                return
        await self._make(every())
        self._is_made = True

    async def _alter(self, old: Objects, new: Objects) -> None:
        """Apply a difference, even an empty one. Raises OSError if the rules have been removed."""
        raise NotImplementedError

    async def _make(self, every: Objects) -> None:
        """Write all rules, replacing the existing ones."""
        raise NotImplementedError
