"""Kernel rules for dual-stack clusters, where each IP family has its own rule set."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from cluster.machinery import ip_families
from cluster.proxy.kernel import KernelRules, Rejected, Rules
from cluster.proxy.modes import Settings
from cluster.proxy.node_ranges import NodeRanges


def kernel_rules(settings: Settings, make: Callable[[NodeRanges], KernelRules]) -> KernelRules:
    """Create the kernel rules for the cluster's IP family, or a wrapper for dual-stack."""
    made = {ranges.family.name: make(ranges) for ranges in NodeRanges.each(settings)}
    return _ByFamily(made) if len(made) > 1 else next(iter(made.values()))


class _ByFamily:
    """Implements `KernelRules` for dual-stack by delegating to one rule set per IP family.

    If a change fails for only one family, the next change rewrites the rules.
    """

    def __init__(self, by_name: Mapping[str, KernelRules]) -> None:
        self._by_name = by_name

    async def change(self, old: Rules, new: Rules, wanted: Rules) -> Rejected:
        rejected = Rejected()
        for family, kernel in self._by_name.items():
            rejected |= (
                await kernel.change(*(_of(family, each) for each in (old, new, wanted))) or {}
            )
        return rejected


def _of(family: str, rules: Rules) -> Rules:
    return {f: rule for f, rule in rules.items() if ip_families.of(f.host) == family}
