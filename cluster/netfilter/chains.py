"""Keeps a set of iptables chains up to date without touching other programs' chains."""

from __future__ import annotations

from collections.abc import Collection

from cluster.netfilter import command, iptables
from cluster.netfilter.families import V4, Family
from cluster.netfilter.incremental import IncrementalRules
from cluster.netfilter.iptables import Hook
from cluster.netfilter.objects import Objects, union


class Chains(IncrementalRules):
    """The iptables chains that belong to one owner. `base` holds the rules that always exist.

    All chain names start with `iptables.prefix(name)`.
    """

    def __init__(
        self, name: str, base: Objects, hooks: Collection[Hook], family: Family = V4
    ) -> None:
        super().__init__(name)
        self._base, self._hooks, self._family = base, hooks, family

    async def _alter(self, old: Objects, new: Objects) -> None:
        await command.restore(iptables.changes(old, new, self._hooks), self._family)

    async def _make(self, every: Objects) -> None:
        saved = await command.saved(self._family)
        await command.restore(self._whole(saved, every), self._family)

    async def check(self, every: Objects) -> str:
        """Validate these rules without affecting traffic. Return an error message, or ""."""
        return await command.check(*command.restoring(self._family), text=self._whole("", every))

    def _whole(self, saved: str, every: Objects) -> str:
        own = iptables.prefix(self.name)
        return iptables.creation(saved, own, union([self._base, every]), self._hooks)
