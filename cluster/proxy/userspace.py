"""The userspace proxy. Nodes on one host share its Service sockets through SO_REUSEPORT."""

from __future__ import annotations

import errno
import logging
import resource
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from actors.seams import Seams, steering
from actors.tasks import Tasks
from cluster.machinery import isolation, meta
from cluster.netfilter.held_addresses import HeldAddresses
from cluster.proxy.balancer import Balancer
from cluster.proxy.rules import Frontend, Rule
from cluster.proxy.tcp import ClientHalf, Limit
from cluster.proxy.udp import UdpFrontend

log = logging.getLogger(__name__)


@dataclass
class _Open:
    balancer: Balancer
    close: Callable[[], Awaitable[None]]
    steer: Callable[[bool], None]

    def follow(self, rule: Rule) -> None:
        """Switch this listener to a new forwarding rule.

        If the rule has session affinity, the kernel is configured to send all clients to just one
        of the proxies that share the address.
        """
        if rule.is_sticky != self.balancer.rule.is_sticky:
            self.steer(rule.is_sticky)
        self.balancer.rule = rule


class UserspaceProxy:
    """Keeps the listening sockets in sync with the rules, without closing open connections.

    `held` adds Service addresses that the host does not have. Without `held`, such addresses cannot
    be served.
    """

    def __init__(
        self, seams: Seams, *, connections_max: int = 4096, held: HeldAddresses | None = None
    ) -> None:
        self._seams, self._held = seams, held
        self._limit, self._tasks = Limit(connections_max), Tasks(seams.clock)
        self._open: dict[Frontend, _Open] = {}

    @property
    def frontends(self) -> set[Frontend]:
        return set(self._open)

    async def apply(self, rules: Mapping[Frontend, Rule]) -> dict[Frontend, OSError]:
        """Apply the rules and return the frontends that could not be bound, with the reasons.

        Frontends without backends are not bound, so connections to them are refused.
        """
        self._hold({frontend.host for frontend in rules})
        rules = {frontend: rule for frontend, rule in rules.items() if rule.reachable}
        failed = self._over_share(rules)
        rules = {frontend: rule for frontend, rule in rules.items() if frontend not in failed}
        for frontend in [f for f in self._open if f not in rules]:
            await self._open.pop(frontend).close()
        for frontend, rule in rules.items():
            opened = self._open.get(frontend)
            if opened is not None:
                opened.follow(rule)
                continue
            try:
                opened = self._open[frontend] = await self._listen(frontend, rule)
                opened.steer(rule.is_sticky)
            except OSError as error:
                failed[frontend] = error
        return failed

    def _over_share(self, rules: Mapping[Frontend, Rule]) -> dict[Frontend, OSError]:
        """Return the frontends that get no socket because there are too few file descriptors.

        Listeners may use half of the process's descriptors, and connections and the kubelet need
        the rest. Frontends are dropped first from the namespaces that have the most.
        """
        capacity = resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2
        if len(rules) <= capacity:
            return {}
        by_namespace = defaultdict(list)
        for frontend in sorted(rules, key=lambda each: each not in self._open):
            by_namespace[meta.split_key(rules[frontend].owner)[0]].append(frontend)
        share = isolation.fair_share(map(len, by_namespace.values()), capacity)
        advice = "raise `ulimit -n` or use --proxy-mode nftables"
        error = OSError(errno.EMFILE, f"the namespace has used up its share of sockets; {advice}")
        return {frontend: error for each in by_namespace.values() for frontend in each[share:]}

    def _hold(self, hosts: set[str]) -> None:
        try:
            if self._held is not None:
                self._held.keep(hosts)
        except OSError as error:
            log.warning("failed to assign Service addresses to this host: %s", error)

    async def _listen(self, frontend: Frontend, rule: Rule) -> _Open:
        balancer = Balancer(rule, self._seams.randomness.randrange(1 << 16))
        network = self._seams.network
        if frontend.protocol == "UDP":
            transport = await network.listen_udp(
                frontend.host,
                frontend.port,
                lambda: UdpFrontend(balancer, self._seams, self._tasks),
                reuse_port=rule.shared,
            )

            async def close() -> None:
                transport.close()

            def steer(to_one: bool) -> None:
                steering.steer(transport.get_extra_info("socket"), to_one=to_one)

            return _Open(balancer, close, steer)
        if frontend.protocol != "TCP":
            raise OSError(f"protocol {frontend.protocol} is not supported")
        listener = await network.listen(
            frontend.host,
            frontend.port,
            lambda: ClientHalf(balancer, self._seams, self._limit, self._tasks),
            reuse_port=rule.shared,
        )
        return _Open(balancer, listener.close, lambda to_one: listener.steer(to_one=to_one))

    async def stop(self) -> None:
        for opened in self._open.values():
            await opened.close()
        self._open.clear()
        self._limit.close_all()
        await self._tasks.stop()
