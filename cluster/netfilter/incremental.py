"""Kernel rules that are updated incrementally, with a full rewrite as the fallback."""

from __future__ import annotations

import logging
from collections.abc import Callable

from cluster.netfilter.objects import Objects

log = logging.getLogger(__name__)


class IncrementalRules:
    """The base class of kernel rule sets that are updated incrementally.

    The rules stay in the kernel after the process exits.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self._is_made = False

    async def change(self, old: Objects, new: Objects, every: Callable[[], Objects]) -> None:
        """Replace the rules in `old` with those in `new`.

        `every` returns the complete resulting rule set. It is written in full on the first call,
        after a failure, and after another program has flushed the host's rules. If OSError is
        raised, the previous rules stay in effect.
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
        """Apply an incremental change.

        Even for an empty change, this raises OSError if the rules have been removed from the
        kernel.
        """
        raise NotImplementedError

    async def _make(self, every: Objects) -> None:
        """Write all rules, replacing the existing ones."""
        raise NotImplementedError
