"""Keeps one Service's invalid kernel rules from blocking the rules of other Services."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Protocol

from cluster.machinery import isolation, meta
from cluster.proxy.kernel import KernelRules, Rejected, Rules, without

_Owner = tuple[str, str]
"""The kind and the key of a Service or pod."""


class CheckableRules(KernelRules, Protocol):
    async def check(self, rules: Rules) -> str:
        """Validate rules without affecting traffic. Return an error message, or ""."""
        ...


class IsolatedRules:
    """Implements `KernelRules` for a tool that accepts or rejects its whole input, such as nft.

    Rejected rules are identified and left out, so that the others still apply.
    """

    def __init__(self, kernel: CheckableRules) -> None:
        self._kernel = kernel

    async def change(self, old: Rules, new: Rules, wanted: Rules) -> Rejected:
        try:
            await self._kernel.change(old, new, wanted)
        except OSError:
            if not (rejected := await self._find_rejected(new, without(wanted, new))):
                raise
            await self._kernel.change(old, without(new, rejected), without(wanted, rejected))
            return rejected
        return {}

    async def _find_rejected(self, new: Rules, unchanged: Rules) -> Rejected:
        by_owner: dict[_Owner, Rules] = defaultdict(dict)
        for frontend, rule in new.items():
            by_owner[rule.kind, rule.owner][frontend] = rule

        async def check(owners: Sequence[_Owner]) -> str:
            added = {f: rule for owner in owners for f, rule in by_owner[owner].items()}
            return await self._kernel.check(unchanged | added)

        errors = await isolation.find_rejected(sorted(by_owner), _namespace, check)
        return {f: error for owner, error in errors.items() for f in by_owner[owner]}


def _namespace(owner: _Owner) -> str:
    return meta.split_key(owner[1])[0]
