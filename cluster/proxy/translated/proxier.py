"""Serves cluster IPs by connecting the client's own socket to a backend.

NodePorts, other external addresses and aliases are listeners of a userspace proxy.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Mapping
from dataclasses import replace

from actors.seams import Seams
from cluster.ingress import registration
from cluster.machinery.endpoints import Backend
from cluster.proxy.balancer import Balancer
from cluster.proxy.rules import Claim, Frontend, Rule
from cluster.proxy.translated.aliases import Aliases
from cluster.proxy.userspace import UserspaceProxy
from cluster.translation import sockets
from cluster.translation.addresses import ANY, Address
from cluster.translation.network import RoutedNetwork
from cluster.translation.node_network import NodeNetwork

_INGRESS = f"{registration.NAMESPACE}/{registration.INGRESS}"
_NEEDS_ROOT = PermissionError(
    errno.EACCES, "the port needs root; from outside the cluster, use a NodePort or `up --publish`"
)


class _BackendNetwork(RoutedNetwork):
    """The network of the listeners, whose connections are subject to the same rules as pods'."""

    def __init__(self, network: NodeNetwork) -> None:
        self._network, self.open_datagrams = network, network.open_datagrams

    def routes(self, destination: Address) -> bool:
        return True

    async def dial(self, sock: socket.socket, destination: Address) -> None:
        await self._network.dial_backend(sock, destination)


class TranslatedProxy:
    def __init__(self, seams: Seams, network: NodeNetwork, connections_max: int) -> None:
        self._seams, self._network, self._node = seams, network, network.node
        to_backends = replace(seams, network=_BackendNetwork(network))
        self._listeners = UserspaceProxy(to_backends, connections_max=connections_max)
        self._aliases = Aliases(network.data_dir, network.node)
        self._rules: Mapping[Frontend, Rule] = {}
        self._balancers: dict[Frontend, Balancer] = {}
        self._failed: dict[Frontend, OSError] = {}
        self._updating = asyncio.Lock()

    @property
    def frontends(self) -> set[Frontend]:
        return self._rules.keys() - self._failed.keys()

    async def apply(self, rules: Mapping[Frontend, Rule]) -> dict[Frontend, OSError]:
        self._rules, self._network.services = rules, self
        self._balancers = {key: each for key, each in self._balancers.items() if key in rules}
        async with self._updating:
            await self._update_listeners()
        return {
            frontend: _NEEDS_ROOT if isinstance(error, PermissionError) else error
            for frontend, error in self._failed.items()
            if frontend in rules
        }

    async def dial(self, sock: socket.socket, service: Address, source: str) -> None:
        """Connect a socket to a backend of a Service. Raises OSError."""
        frontend, failure = self._frontend_at(*service), sockets.error(errno.ECONNREFUSED)
        if (rule := self._rules.get(frontend)) is None:
            raise failure
        first = self._seams.randomness.randrange(1 << 16)
        balancer = self._balancers.setdefault(frontend, Balancer(rule, first))
        balancer.rule = rule
        client, now_s = self._node.node_ip if source == ANY else source, self._seams.clock.now()
        for backend in balancer.order(client, now_s):
            try:
                await self._network.dial_backend(sock, (backend.host, backend.port), source)
            except OSError as error:
                failure = error
            else:
                balancer.connected(client, backend, now_s)
                return
        raise failure

    def _frontend_at(self, host: str, port: int) -> Frontend:
        """Return the TCP frontend for an address. A node's port is a host port or for Ingresses."""
        if host != self._node.gateway:
            return Frontend(host, port, "TCP")
        if (host_port := Frontend(self._node.node_ip, port, "TCP")) in self._rules:
            return host_port
        ingresses = (key for key, rule in self._rules.items() if rule.owner == _INGRESS)
        return next((each for each in ingresses if each.port == port), host_port)

    async def alias(self, protocol: str, destination: Address) -> Address:
        """Return a real address that forwards to a destination. Raises OSError."""
        target = Frontend(*destination, protocol)
        async with self._updating:
            if (alias := self._aliases.find(target)) is None:
                alias = self._aliases.add(target)
                await self._update_listeners()
        if alias in self._failed:
            raise self._failed[alias]
        return alias.host, alias.port

    async def _update_listeners(self) -> None:
        rules = {key: rule for key, rule in self._rules.items() if self._needs_listener(key, rule)}
        for target, alias in self._aliases.items():
            if target in self._rules:
                rules[alias] = self._rules[target]
            elif not self._node.is_proxied(target[:2]):
                rules[alias] = Rule(f"alias/{target.host}", (Backend(target.host, target.port),))
        self._failed = await self._listeners.apply(rules)

    def _needs_listener(self, frontend: Frontend, rule: Rule) -> bool:
        is_cluster_ip = rule.precedence[0] is Claim.ALLOCATED and not rule.at_node
        return not (self._node.translates and is_cluster_ip and frontend.protocol != "SCTP")

    async def stop(self) -> None:
        self._network.services = None
        async with self._updating:
            await self._listeners.stop()
