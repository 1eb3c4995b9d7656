"""`Network` seams whose connections start on the other side of a namespace boundary."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from actors.seams.network import ProtocolFactory, SystemNetwork, family_of, is_address
from cluster.rootless import access, namespaces
from cluster.rootless.uplink import Uplink

SocketSource = Callable[[int, int], socket.socket]
"""Creates a socket of a family and type on the other side. It may block briefly."""
_threads = ThreadPoolExecutor(4, "uplink")
"""The default pool can be busy for minutes, for example with unpacking images."""


class CrossingNetwork(SystemNetwork):
    """Listens on this side, and connects on the other side if `crosses(address, port)`.

    UDP client sockets have no destination when they are created. They cross unless `udp` is false.
    """

    def __init__(
        self,
        source: SocketSource,
        crosses: Callable[[str, int], bool] = lambda _address, _port: True,
        *,
        udp: bool = True,
    ) -> None:
        self._source, self._crosses, self._udp = source, crosses, udp

    def is_direct(self, host: str, port: int) -> bool:
        return is_address(host) and not self._crosses(host, port)

    async def socket_for(self, address: str, port: int) -> socket.socket:
        if not self._crosses(address, port):
            return await super().socket_for(address, port)
        return await self._fetch(address, socket.SOCK_STREAM)

    async def listen_udp(
        self, host: str, port: int, factory: ProtocolFactory, *, reuse_port: bool = False
    ) -> asyncio.DatagramTransport:
        if port or not self._udp:
            return await super().listen_udp(host, port, factory, reuse_port=reuse_port)
        client = await self._fetch(host, socket.SOCK_DGRAM)
        client.bind((host, 0))
        return (await asyncio.get_running_loop().create_datagram_endpoint(factory, sock=client))[0]

    async def _fetch(self, address: str, kind: int) -> socket.socket:
        loop = asyncio.get_running_loop()
        return await loop.run_in_executor(_threads, self._source, family_of(address), kind)


class _NodeNetwork(CrossingNetwork):
    """A network inside the namespaces, which resolves names with the host's resolver."""

    def __init__(self, uplink: Uplink, crosses: Callable[[str, int], bool], *, udp: bool) -> None:
        super().__init__(partial(uplink.new_socket, inside=False), crosses, udp=udp)
        self._uplink = uplink
        self.host = self
        """See `Seams.on_host`."""

    async def resolve(self, name: str) -> list[str]:
        addresses: list[str] = await asyncio.to_thread(self._uplink.request, "resolve", name=name)
        return addresses


def of_node(directory: str, cluster_ranges: str, api_urls: Sequence[str]) -> SystemNetwork:
    """Return the network of a node in the namespaces that are recorded in `directory`.

    `api_urls` are the API servers that run outside the namespaces.
    """
    own = namespaces.read(Path(directory))
    if own is None or not own.secret:  # raykube 0.2 has started the namespaces, without an uplink.
        return SystemNetwork()
    servers = {(url.hostname, url.port) for url in map(urlsplit, api_urls)}

    def is_outside(address: str, port: int) -> bool:
        is_inside = access.contains(cluster_ranges, address) or _is_own(address)
        return (address, port) in servers or not is_inside

    network = _NodeNetwork(Uplink(own), is_outside, udp=False)
    network.host = _NodeNetwork(
        Uplink(own), lambda address, _port: not access.contains(cluster_ranges, address), udp=True
    )
    return network


def _is_own(address: str) -> bool:
    """Return whether an address means "this host", which a pod's probe must not reach outside."""
    with contextlib.suppress(ValueError):
        parsed = ip_address(address)
        parsed = getattr(parsed, "ipv4_mapped", None) or parsed
        return parsed.is_loopback or parsed.is_unspecified
    return True


def of_control_plane(folder: str, cluster_ranges: str) -> SystemNetwork:
    """Return a network on the host that reaches nodes, pods and Services through a local node."""
    source = partial(access.inside_socket, folder)
    return CrossingNetwork(source, lambda address, _port: access.contains(cluster_ranges, address))
