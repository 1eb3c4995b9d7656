"""Keeps an nftables table up to date."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cluster.netfilter import command
from cluster.netfilter.families import V4, Family
from cluster.netfilter.incremental import IncrementalRules
from cluster.netfilter.objects import Objects, commands

_EMPTY = "is-there"
"""An empty chain in every table, used to check that the table exists."""

Run = Callable[[str], Awaitable[None]]
"""Applies a script atomically or raises OSError. See `command.change`."""


class Table(IncrementalRules):
    """An nftables table. `content` declares the objects that always exist."""

    def __init__(self, name: str, content: str, run: Run, family: Family = V4) -> None:
        super().__init__(name)
        self._content, self._run, self._family = content, run, family

    @property
    def creation(self) -> str:
        """Return the nft commands that delete the table and recreate it with its base content."""
        name, content = f"{self._family.ip} {self.name}", f"{self._content}\nchain {_EMPTY} {{ }}"
        return f"table {name}\ndelete table {name}\ntable {name} {{\n{content}\n}}\n"

    @property
    def _look(self) -> str:
        """Return a no-op command that fails if the table no longer exists."""
        return f"add chain {self._family.ip} {self.name} {_EMPTY}\n"

    async def _alter(self, old: Objects, new: Objects) -> None:
        await self._run(commands(self.name, old, new, self._family) or self._look)

    async def _make(self, every: Objects) -> None:
        await self._run(self._whole(every))

    async def check(self, every: Objects) -> str:
        """Test-load a table with this content, without affecting traffic. Return the error, or
        "".
        """
        return await command.check("nft", "-f", "-", text=self._whole(every))

    def _whole(self, every: Objects) -> str:
        return self.creation + commands(self.name, Objects(), every, self._family)
