"""The network seam that reaches pods and Services through the nodes' relays."""

from __future__ import annotations

import asyncio
import errno
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from functools import cache, partial
from pathlib import Path
from typing import Any

from actors import ports
from actors.seams import system_seams
from actors.seams.network import ProtocolFactory, SystemNetwork
from cluster.client import Client, ClientConfig, ClientError
from cluster.machinery.status import ApiError
from cluster.translation import peers, relay_protocol
from cluster.translation.addresses import (
    ANY,
    Address,
    Kind,
    NodeMap,
    is_privileged_node_port,
    kind_of,
    subnet_of,
)
from cluster.translation.relay_protocol import RelayUnreachable, Request

_LIST_EVERY_S = 1.0


class RoutedNetwork(SystemNetwork, ABC):
    """A network that connects to some destinations indirectly."""

    @abstractmethod
    def routes(self, destination: Address) -> bool:
        """Check whether a connection to this destination needs `dial`."""

    @abstractmethod
    async def dial(self, sock: socket.socket, destination: Address) -> None:
        """Connect a non-blocking TCP socket. Raises OSError."""

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        if not self.routes((host, port)):
            return await super().connect(host, port, factory, tls=tls, server_name=server_name)
        name = (server_name or host) if tls else None
        return await open_stream(partial(self.dial, destination=(host, port)), factory, tls, name)


async def open_stream(
    dial: Callable[[socket.socket], Awaitable[None]],
    factory: ProtocolFactory,
    tls: ssl.SSLContext | None = None,
    server_name: str | None = None,
) -> tuple[asyncio.Transport, Any]:
    sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await dial(sock)
    except BaseException:
        sock.close()
        raise
    loop = asyncio.get_running_loop()
    return await loop.create_connection(factory, sock=sock, ssl=tls, server_hostname=server_name)


def no_route(host: str) -> OSError:
    return OSError(errno.EHOSTUNREACH, f"no running node serves the address {host}")


class ClusterNetwork(RoutedNetwork):
    def __init__(self, network: int, client: ClientConfig, key: Callable[[], bytes]) -> None:
        """Create the network. `client` must be allowed to list Nodes."""
        self._network, self._client, self._key = network, client, cache(key)
        self._peers: dict[str, NodeMap] = {}
        self._seams, self._listing, self._listed_s = system_seams(), asyncio.Lock(), 0.0

    def routes(self, destination: Address) -> bool:
        is_inside = kind_of(destination[0], self._network) in (Kind.POD, Kind.SERVICE)
        return is_inside or is_privileged_node_port(destination, self._network)

    async def dial(self, sock: socket.socket, destination: Address) -> None:
        host, request = destination[0], Request("TCP", ANY, destination)
        failure, tried = no_route(host), set[NodeMap]()
        for is_cached in (True, False):
            if not is_cached:
                await self._list_nodes()
            for peer in [each for each in self._candidates(host) if each not in tried]:
                tried.add(peer)
                try:
                    await relay_protocol.connect_through(sock, peer.relay, self._key(), request)
                    return
                except RelayUnreachable as error:
                    failure = error
                    self._peers[peer.subnet] = self._peers.pop(peer.subnet, peer)  # Try it last.
        raise failure

    def _candidates(self, host: str) -> list[NodeMap]:
        is_service = kind_of(host, self._network) is Kind.SERVICE
        return [
            each for each in self._peers.values() if is_service or each.subnet == subnet_of(host)
        ]

    async def _list_nodes(self) -> None:
        async with self._listing:
            if self._seams.clock.now() - self._listed_s < _LIST_EVERY_S:
                return
            client = Client(self._client, self._seams, "raykube-relay")
            try:
                nodes = await client.list("nodes", label_selector=peers.REAL_NODES)
            except (ApiError, ClientError) as error:
                raise OSError(errno.EHOSTUNREACH, f"failed to list the nodes: {error}") from error
            finally:
                await client.close()
            listed = peers.of_nodes(nodes["items"]).values()
            local_first = sorted(listed, key=lambda each: not ports.is_local(each.node_ip))
            self._peers = {each.subnet: each for each in local_first}
            self._listed_s = self._seams.clock.now()


def for_actor(network: int, client: Mapping[str, Any], key_file: str) -> ClusterNetwork:
    return ClusterNetwork(network, ClientConfig.from_dict(client), Path(key_file).read_bytes)
