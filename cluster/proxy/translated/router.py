"""The node component that runs the relay, serves translators, and tracks the other nodes."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from actors import state_files
from actors.component import Config, Health
from actors.errors import HostUnavailable
from actors.hosts.child import in_actor
from actors.seams import Seams
from actors.seams.network import Listener, ProtocolFactory
from actors.settings import read
from actors.tasks import Tasks, wait_for
from cluster.client import Client, ClientConfig, ClientError, Informer
from cluster.machinery.status import ApiError
from cluster.proxy.tcp import Limit
from cluster.proxy.translated import requests
from cluster.proxy.translated.relay import RelayConnection
from cluster.translation import peers, relay_protocol
from cluster.translation.addresses import Address
from cluster.translation.node_network import NodeNetwork

log = logging.getLogger(__name__)

_RETRY_S, _RAY_PORTS_S = 1.0, 10.0
_CONNECTIONS_MAX = 8192
_RELAY_PORTS = range(4800, 5300)


@dataclass(frozen=True, kw_only=True)
class RouterSettings:
    node_name: str
    """The node that this component runs on."""
    client: Mapping[str, Any]
    """The API connection for watching Nodes."""
    node_client: Mapping[str, Any]
    """The API connection for annotating this node."""
    close_ray_ports: bool = False
    """Whether connections of pods and Services to Ray's ports are refused."""


class Router:
    address = None

    def __init__(self) -> None:
        self._cleanup, self._changed = contextlib.AsyncExitStack(), asyncio.Event()
        self._closed_ports: object = None

    async def start(self, seams: Seams, config: Config) -> None:
        assert isinstance(seams.network, NodeNetwork)
        self._clock, self._network = seams.clock, seams.network
        network, cleanup = self._network, self._cleanup
        cleanup.enter_context(network.reserved_ports)
        settings = self._settings = read(RouterSettings, config)
        needs_ray = settings.close_ray_ports or not network.node.translates
        self._ray = in_actor("actors.hosts.ray_ports:RayPorts") if needs_ray else None
        await self._update_closed_ports()
        reader, self._writer = (
            Client(ClientConfig.from_dict(each), seams, "raykube-router")
            for each in (settings.client, settings.node_client)
        )
        self._nodes = Informer(reader, "nodes", label_selector=peers.REAL_NODES)
        self._nodes.subscribe(lambda *_: self._changed.set())
        self._nodes.start()
        tasks, limit = Tasks(seams.clock), Limit(_CONNECTIONS_MAX)
        listener = cleanup.enter_context(requests.listen(network))
        cleanup.callback(limit.close_all)
        for stop in (reader.close, self._writer.close, self._nodes.stop, tasks.stop):
            cleanup.push_async_callback(stop)
        accept = partial(RelayConnection, network, limit, tasks)
        cleanup.push_async_callback((await self._listen(accept)).close)
        tasks.keep("translator requests", partial(requests.serve, listener, network, tasks))
        tasks.keep("router nodes", self._follow_nodes)
        tasks.keep("router relays", self._retry_relays)
        tasks.keep("router ray ports", self._follow_ray)

    async def _listen(self, accept: ProtocolFactory) -> Listener:
        node = self._network.node
        for port in _RELAY_PORTS:
            with contextlib.suppress(OSError):
                listener = await self._network.listen(node.node_ip, port, accept)
                self._network.node = node._replace(relay_port=port)
                return listener
        raise OSError(f"failed to listen at {node.node_ip} on a port from {_RELAY_PORTS.start} up")

    @property
    def _is_published(self) -> bool:
        return self._network.node in self._network.peers.values()

    async def _follow_nodes(self) -> None:
        name = self._settings.node_name
        patch = {"metadata": {"annotations": {peers.ANNOTATION: peers.encode(self._network.node)}}}
        while True:
            self._changed.clear()
            self._network.peers = peers.of_nodes(self._nodes.list())
            try:
                if not self._is_published and self._nodes.get(name):
                    await self._writer.patch("nodes", name, patch)
            except (ApiError, ClientError) as error:
                log.warning("failed to publish the relay of node %s: %s", name, error)
            with contextlib.suppress(TimeoutError):
                await wait_for(self._changed.wait(), None if self._is_published else _RETRY_S)

    async def _retry_relays(self) -> None:
        while True:
            await self._clock.sleep(_RETRY_S)
            self._network.unresponsive &= {peer.relay for peer in self._network.peers.values()}
            await asyncio.gather(*map(self._retry_relay, self._network.unresponsive))

    async def _retry_relay(self, relay: Address) -> None:
        with contextlib.suppress(OSError), socket.socket() as sock:
            sock.setblocking(False)
            await relay_protocol.greet(sock, relay)
            self._network.unresponsive.discard(relay)

    async def _follow_ray(self) -> None:
        while self._ray is not None:
            await self._clock.sleep(_RAY_PORTS_S)
            with contextlib.suppress(HostUnavailable):
                await self._update_closed_ports()

    async def _update_closed_ports(self) -> None:
        hosts, ranges = await self._ray.current() if self._ray else ([], [])
        if not self._network.node.translates:
            # Pods share the workers' port range, but a pod's address must not lead to a Ray server.
            hosts, ranges = [], [(first, last) for first, last in ranges if first == last]
        if (hosts, ranges) != self._closed_ports:
            path = Path(self._network.closed_ports.path)
            api_ports = [urlsplit(url).port for url in self._settings.client["servers"]]
            await asyncio.to_thread(state_files.write_record, path, (hosts, ranges, api_ports))
            self._closed_ports = hosts, ranges

    async def stop(self) -> None:
        await self._cleanup.aclose()

    async def health(self) -> Health:
        if not self._is_published:
            return Health(False, "waiting for the API server")
        relays = ", ".join(f"{host}:{port}" for host, port in sorted(self._network.unresponsive))
        return Health(True, relays and f"unreachable relays of other nodes: {relays}")
