"""The proxy for modes in which the kernel forwards traffic and preserves client addresses.

The kernel cannot forward traffic from or to 127.0.0.0/8 and ::1, where the API servers of a
single-host cluster listen. That traffic uses sockets, as in `userspace` mode. The proxy also binds
the host ports that it serves, so that no other program or cluster can take them unnoticed.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Mapping
from itertools import chain
from typing import Protocol

from actors.seams import Seams
from cluster.machinery import ip_families
from cluster.machinery.endpoints import Backend
from cluster.machinery.isolation import Rejections
from cluster.netfilter import conntrack
from cluster.netfilter.conntrack import Flow
from cluster.proxy import machine_addresses
from cluster.proxy.modes import RuleRejected, Settings
from cluster.proxy.rules import Frontend, Rule
from cluster.proxy.userspace import UserspaceProxy

log = logging.getLogger(__name__)

Rules = dict[Frontend, Rule]
Rejected = dict[Frontend, str]
"""Frontends that the kernel does not accept, with the error."""


class KernelRules(Protocol):
    """The kernel rules of a proxy mode. They outlive the node's process.

    Each node has its own rules, and handles its own clients (see `NodeRanges`):

    - Apply all rules to connections from the node's pods, from the host and from outside. On a
      shared host, the rules of the node with `is_first` must run first.
    - Apply only the rules with `at_node` to connections from other nodes' pods.
    - Use SNAT to the node's `address` from a pod to itself, from the host to a pod, and from an
      external client to a pod on another host. Masquerade connections to endpoints that are not
      pods. Otherwise the replies would not return through this node.
    - Reject connections to a rule without backends if `is_refused(rule)` is true. Session affinity
      applies across all addresses of a rule's `owner`.

    Put `table` and `family.ip` into the name of each kernel object, because both IP families have
    the same `table`. The proxy deletes the conntrack entries of changed UDP backends, but a mode
    with its own NAT must delete its own entries. `change` is not called for new pods, so a mode
    that attaches to their `rk...` interfaces must discover those interfaces itself.
    """

    async def change(self, old: Rules, new: Rules, wanted: Rules) -> Rejected | None:
        """Replace the rules in `old` with those in `new`. `wanted` is the complete resulting
        set.

        After the node's process restarts, `old` is empty and any leftover kernel rules must be
        removed. This method is also called without a change at least every 30 s, and must then
        restore rules that another program has flushed. See `IncrementalRules`.

        Return the rejected frontends, if any (see `IsolatedRules`). If OSError is raised, the
        previous rules stay in effect.
        """
        ...


class KernelProxy:
    """A proxy that programs kernel rules.

    `stop` leaves the rules in place, so Services keep working while the node's actor restarts.
    """

    def __init__(self, seams: Seams, settings: Settings, kernel: KernelRules) -> None:
        self._sockets = UserspaceProxy(seams, connections_max=settings.connections_max)
        self._kernel = kernel
        self._rules, self._listened, self._in_force = Rules(), Rules(), Rules()
        self._own = frozenset[str]()
        self._rejections, self._rejected = Rejections[Frontend](seams.clock.now), Rejected()
        self._families = ip_families.of_list(settings.pods)

    @property
    def frontends(self) -> Collection[Frontend]:
        return self._in_force.keys() | self._sockets.frontends

    async def apply(self, rules: Mapping[Frontend, Rule]) -> dict[Frontend, OSError]:
        """Apply the rules, and return the frontends that cannot be served.

        To scale to many Services, only changed rules and rules that need a listening socket are
        examined.
        """
        changed = self._changed(rules)
        self._listened = without(self._listened, changed) | {
            f: rules[f] for f in changed if f in rules and self._is_listened(f, rules[f])
        }
        failed = await self._sockets.apply(self._listened)
        rejected = self._rejections.current(rules.get)
        again = changed | self._listened.keys() | (self._rejected.keys() - rejected.keys())
        wanted = without(self._in_force, again) | {
            f: rules[f]
            for f in again
            if f in rules and f not in failed and f not in rejected
            if not needs_socket(f, rules[f])
        }
        newly_rejected = await self._program(wanted, again)
        self._rejections.add(newly_rejected, rules.get)
        self._rules, self._rejected = dict(rules), rejected | newly_rejected
        return failed | {f: RuleRejected(error) for f, error in self._rejected.items()}

    def _changed(self, rules: Mapping[Frontend, Rule]) -> set[Frontend]:
        own, before = self._addresses(), self._rules
        if own != self._own:
            self._own = own
            return {*rules, *before}
        changed = {f for f, rule in rules.items() if before.get(f) is not rule}
        return changed | (before.keys() - rules.keys())

    def _addresses(self) -> frozenset[str]:
        return frozenset(chain.from_iterable(map(machine_addresses.every, self._families)))

    def _is_listened(self, frontend: Frontend, rule: Rule) -> bool:
        return frontend.host in self._own or needs_socket(frontend, rule)

    async def _program(self, wanted: Rules, among: Collection[Frontend]) -> Rejected:
        """Write the changed forwarding rules to the kernel.

        `wanted` holds all desired rules, but only the frontends in `among` are checked for changes.
        """
        changed = [f for f in among if self._in_force.get(f) is not wanted.get(f)]
        old = {f: self._in_force[f] for f in changed if f in self._in_force}
        new = {f: wanted[f] for f in changed if f in wanted}
        rejected = await self._kernel.change(old, new, wanted) or {}
        self._in_force = without(wanted, rejected) if rejected else wanted
        if answering := answering_udp(old, without(new, rejected)):
            await asyncio.to_thread(_forget, answering)
        return rejected

    async def stop(self) -> None:
        await self._sockets.stop()


def without(rules: Rules, gone: Collection[Frontend]) -> Rules:
    left = rules.copy()
    for frontend in gone:
        left.pop(frontend, None)
    return left


def needs_socket(frontend: Frontend, rule: Rule) -> bool:
    hosts = (frontend.host, *(backend.host for backend in rule.reachable))
    return any(host.startswith("127.") or host == "::1" for host in hosts)


def answering_udp(
    old: Mapping[Frontend, Rule], new: Mapping[Frontend, Rule]
) -> dict[tuple[str, int], set[Backend]]:
    """Return the backends that remain valid for each UDP Service address whose rule has changed.

    The result covers all nodes on the host. Conntrack entries for any other backend must be
    deleted, or active clients would keep using it.
    """
    found = {(f.host, f.port): set[Backend]() for f in old if f.protocol == "UDP"}
    for frontend, rule in new.items():
        if frontend.protocol == "UDP":
            near = rule.locality
            others = chain(near.rest, *near.others.values()) if near else ()
            found[frontend.host, frontend.port] = {*rule.reachable, *others}
    return found


def _forget(answering: Mapping[tuple[str, int], Collection[Backend]]) -> None:
    """Delete stale UDP conntrack entries, which pin active clients to removed endpoints."""

    def is_stale(flow: Flow) -> bool:
        return flow.to in answering and Backend(*flow.at) not in answering[flow.to]

    try:
        conntrack.forget(is_stale)
    except OSError as error:
        log.warning("failed to delete stale UDP conntrack entries: %s", error)
