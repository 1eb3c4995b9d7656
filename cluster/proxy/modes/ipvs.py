"""The IPVS mode, like kube-proxy's, with a configurable scheduler.

A host has a single IPVS table, which its first node manages for all nodes. IPVS therefore handles
only rules that are the same for every client. Client-dependent rules and IPv6 Services use each
node's iptables chains.
"""

from __future__ import annotations

import asyncio

from actors.seams import Seams
from cluster.netfilter import families, virtual_servers
from cluster.netfilter.held_addresses import HeldAddresses
from cluster.netfilter.ipvs import Real, Virtual
from cluster.proxy import by_family
from cluster.proxy.kernel import KernelProxy, KernelRules, Rejected, Rules, without
from cluster.proxy.modes import Settings, iptables
from cluster.proxy.node_ranges import NodeRanges
from cluster.proxy.rules import Frontend, Rule

IN_KERNEL = True


def create(seams: Seams, settings: Settings) -> KernelProxy:
    def make(ranges: NodeRanges) -> KernelRules:
        is_ipv4 = ranges.family == families.V4
        return IpvsRules(ranges, settings.scheduler) if is_ipv4 else iptables.kernel_rules(ranges)

    return KernelProxy(seams, settings, by_family.kernel_rules(settings, make))


def why_not() -> str:
    return iptables.why_not() or virtual_servers.why_not()


def is_balanced(frontend: Frontend, rule: Rule, ranges: NodeRanges) -> bool:
    """Whether a Service address is load-balanced by IPVS rather than by iptables rules."""
    depends = rule.is_sticky or rule.locality or rule.inside or rule.sources
    own = not ranges.is_first and frontend.host == ranges.address
    pods = rule.backends and all(ranges.is_pod(each.host) for each in rule.backends)
    return rule.kind == "Service" and bool(pods) and not depends and not own


class IpvsRules:
    def __init__(self, ranges: NodeRanges, scheduler: str) -> None:
        self._ranges, self._scheduler = ranges, scheduler
        self._rest = iptables.kernel_rules(ranges, is_balanced)
        self._held = HeldAddresses(ranges.pods)
        self._balanced = Rules()

    async def change(self, old: Rules, new: Rules, wanted: Rules) -> Rejected:
        kept = {f: rule for f, rule in self._balanced.items() if f not in old}
        self._balanced = kept | {
            f: rule for f, rule in new.items() if is_balanced(f, rule, self._ranges)
        }
        rejected = Rejected()
        if self._ranges.is_first:
            self._held.keep({frontend.host for frontend in self._balanced})
            rejected = await asyncio.to_thread(self._balance)
        gone = old | {f: kept[f] for f in rejected if f in kept}
        rejected |= await self._rest.change(gone, without(new, rejected), without(wanted, rejected))
        self._balanced = without(self._balanced, rejected)
        return rejected

    def _balance(self) -> Rejected:
        wanted = {
            Virtual(*frontend): [Real(each.host, each.port) for each in rule.backends]
            for frontend, rule in self._balanced.items()
        }
        failed = virtual_servers.change(wanted, self._ranges.all_pods, self._scheduler)
        return {Frontend(*each): str(error) for each, error in failed.items() if each in wanted}
