"""The uplink's TCP and UDP relays that do not depend on API objects."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from actors.seams import Seams, system_seams
from actors.tasks import Tasks
from cluster.compose.node_options import LOCALHOST
from cluster.kubelet.network.ray_firewall import RELAY_PORT
from cluster.machinery import ip_families
from cluster.machinery.endpoints import Backend
from cluster.netfilter import command
from cluster.netfilter.families import V4
from cluster.netfilter.rtnetlink import LOOPBACK, Netlink, Route
from cluster.proxy.balancer import Balancer
from cluster.proxy.rules import Rule
from cluster.proxy.tcp import ClientHalf, Limit
from cluster.proxy.udp import UdpFrontend
from cluster.rootless.networks import CrossingNetwork, SocketSource

FORWARDS_MAX = 1024
CONNECTIONS_MAX = 4096
_RETRIES, _RETRY_S = 20, 0.2
_RELAY_ADDRESS = "169.254.201.1"
_SO_ORIGINAL_DST, _IP_FREEBIND = 80, 15


def _balancer(host: str, port: int) -> Balancer:
    return Balancer(Rule(f"{host}:{port}", (Backend(host, port),)), 0)


class _RetryingNetwork(CrossingNetwork):
    """Retries failed connections, because a Service's rules lag behind its pods' readiness.

    The relay has already accepted its client, which would see a reset instead of a refusal.
    """

    async def _dial(self, addresses: Sequence[str], port: int) -> socket.socket:
        for _ in range(_RETRIES):
            with contextlib.suppress(OSError):
                return await super()._dial(addresses, port)
            await asyncio.sleep(_RETRY_S)
        return await super()._dial(addresses, port)


class LoopbackForwards:
    """Ports on the host's loopback interface that each lead to one address in the namespaces."""

    def __init__(self, inside: SocketSource) -> None:
        self._seams = replace(system_seams(), network=_RetryingNetwork(inside))
        self._limit, self._tasks, self._lock = Limit(CONNECTIONS_MAX), Tasks(), asyncio.Lock()
        self._open: OrderedDict[object, tuple[int, Callable[[], None]]] = OrderedDict()

    async def open(self, host: str, port: int, protocol: str) -> tuple[str, int]:
        """Return the local address for a destination. The least recently requested may close."""
        key = (host, port, protocol)
        async with self._lock:
            if key not in self._open:
                self._open[key] = await self._listen(_balancer(host, port), protocol)
        self._open.move_to_end(key)
        if len(self._open) > FORWARDS_MAX:
            _, (_, close) = self._open.popitem(last=False)
            close()
        return LOCALHOST, self._open[key][0]

    async def _listen(self, balancer: Balancer, protocol: str) -> tuple[int, Callable[[], None]]:
        loop = asyncio.get_running_loop()
        if protocol == "UDP":
            datagrams = partial(UdpFrontend, balancer, self._seams, self._tasks)
            transport, _ = await loop.create_datagram_endpoint(datagrams, (LOCALHOST, 0))
            return transport.get_extra_info("sockname")[1], transport.close
        if protocol != "TCP":
            raise OSError(f"{protocol} cannot be forwarded from the host")
        streams = partial(ClientHalf, balancer, self._seams, self._limit, self._tasks)
        server = await loop.create_server(streams, LOCALHOST, 0, backlog=socket.SOMAXCONN)
        return server.sockets[0].getsockname()[1], server.close


class _RedirectedClient(ClientHalf):
    """Connects to the address that a pod had dialled before nftables redirected the connection."""

    def __init__(self, seams: Seams, limit: Limit, tasks: Tasks) -> None:
        super().__init__(Balancer(Rule("outbound relay", ()), 0), seams, limit, tasks)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        with contextlib.suppress(OSError):  # Without a backend, the connection is reset.
            accepted = transport.get_extra_info("socket")
            original = accepted.getsockopt(socket.SOL_IP, _SO_ORIGINAL_DST, 16)
            port, packed = struct.unpack_from("!2xH4s", original)
            if (destination := (socket.inet_ntoa(packed), port)) != accepted.getsockname():
                self._balancer = _balancer(*destination)
        super().connection_made(transport)


def redirect_outbound(cluster_ranges: str) -> None:
    """Send the outbound TCP traffic of pods to the relay. Call this inside. Raises OSError."""
    inside = ip_families.among(cluster_ranges, ip_families.IPV4)
    kept = ", ".join([*inside, "0.0.0.0/8", "127.0.0.0/8"])
    relay = f"{_RELAY_ADDRESS}:{RELAY_PORT}"
    rule = f"ip daddr != {{ {kept} }} fib daddr type != local meta l4proto tcp dnat to {relay}"
    with Netlink() as netlink:
        netlink.add_route(Route(f"{_RELAY_ADDRESS}/32", kind="local", index=LOOPBACK))
    chain = f"chain pods {{ type nat hook prerouting priority 0; {rule}; }}"
    command.replace_table("raykube-outbound", chain, V4)


class OutboundRelays:
    """Listeners in the namespaces whose connections continue from the host."""

    def __init__(self, inside: SocketSource) -> None:
        self._inside, self._seams, self._tasks = inside, system_seams(), Tasks()
        self._servers: list[asyncio.Server] = []
        # Separate limits keep the API reachable when pods use up the outbound connections.
        self._fixed_limit, self._redirected_limit = Limit(CONNECTIONS_MAX), Limit(CONNECTIONS_MAX)

    async def replace(self, fixed: Sequence[tuple[str, str, int]], *, redirected: bool) -> None:
        """Relay each (inner address, outer address, port), and optionally redirected traffic."""
        while self._servers:
            self._servers.pop().close()
        await asyncio.sleep(0.01)  # uvloop closes a listener in a later iteration.
        for inner, outer, port in fixed:
            arguments = (_balancer(outer, port), self._seams, self._fixed_limit, self._tasks)
            await self._listen(inner, port, partial(ClientHalf, *arguments))
        if redirected:
            factory = partial(_RedirectedClient, self._seams, self._redirected_limit, self._tasks)
            await self._listen(_RELAY_ADDRESS, RELAY_PORT, factory)

    async def _listen(self, host: str, port: int, factory: Callable[[], ClientHalf]) -> None:
        listener = self._inside(socket.AF_INET, socket.SOCK_STREAM)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
        listener.bind((host, port))
        loop = asyncio.get_running_loop()
        self._servers.append(
            await loop.create_server(factory, sock=listener, backlog=socket.SOMAXCONN)
        )
