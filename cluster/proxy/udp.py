"""Forwards UDP datagrams. Each client has its own backend socket until it becomes idle."""

from __future__ import annotations

import asyncio
import logging
from typing import Protocol, cast, runtime_checkable

from actors.seams import Seams
from actors.seams.clock import TimerHandle
from actors.seams.network import send_datagram
from actors.tasks import Tasks
from cluster.machinery.endpoints import Backend
from cluster.proxy.balancer import Balancer

log = logging.getLogger(__name__)

Address = tuple[str, int]

_IDLE_TIMEOUT_S, _IDLE_WHEN_FULL_S, _RETRY_S = 60.0, 2.0, 1.0
_CLIENTS_MAX = 2048
_WAITING_MAX = 16


@runtime_checkable
class DatagramRouter(Protocol):
    """A network in which an ordinary UDP socket does not reach every backend."""

    async def open_datagrams(
        self, backend: Address, protocol: asyncio.DatagramProtocol
    ) -> asyncio.DatagramTransport: ...


class _Flow(asyncio.DatagramProtocol):
    """The UDP flow between one client and its backend."""

    def __init__(self, frontend: UdpFrontend, client: Address, backend: Backend) -> None:
        self.backend = backend
        self.waiting: list[bytes] = []
        self.last_s, self.is_closed = 0.0, False
        self._frontend = frontend
        self._client = client
        self._transport: asyncio.DatagramTransport | None = None

    def opened(self, transport: asyncio.DatagramTransport) -> None:
        self._transport = transport
        for data in self.waiting:
            send_datagram(transport, data, (self.backend.host, self.backend.port))
        self.waiting.clear()
        if self.is_closed:
            transport.close()

    def send(self, data: bytes) -> None:
        if self._transport is not None:
            send_datagram(self._transport, data, (self.backend.host, self.backend.port))
        elif len(self.waiting) < _WAITING_MAX:
            self.waiting.append(data)

    def datagram_received(self, data: bytes, addr: tuple[str | int, ...]) -> None:
        if addr[:2] == (self.backend.host, self.backend.port):
            self._frontend.reply(data, self._client)

    def connection_lost(self, exc: Exception | None) -> None:
        self.is_closed = True

    def close(self) -> None:
        self.is_closed = True
        if self._transport is not None:
            self._transport.close()


class UdpFrontend(asyncio.DatagramProtocol):
    """Listens on a Service's UDP port."""

    def __init__(self, balancer: Balancer, seams: Seams, tasks: Tasks) -> None:
        self._balancer = balancer
        self._seams = seams
        self._flows: dict[Address, _Flow] = {}
        self._tasks = tasks
        self._timer: TimerHandle | None = None
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str | int, ...]) -> None:
        client = (str(addr[0]), int(addr[1]))
        now_s = self._seams.clock.now()
        flow = self._flows.get(client)
        backends = self._balancer.rule.backends_of(client[0])
        if flow is None or flow.is_closed or flow.backend not in backends:
            flow = self._open(client, now_s)
        if flow is not None:
            flow.last_s = now_s
            flow.send(data)

    def _open(self, client: Address, now_s: float) -> _Flow | None:
        self._drop(client)
        if len(self._flows) >= _CLIENTS_MAX:  # Resolvers use a new port for each query.
            self._drop_idle(_IDLE_WHEN_FULL_S)
        if len(self._flows) >= _CLIENTS_MAX:
            log.warning("UDP client limit reached for %s", self._balancer.rule.owner)
            return None
        order = self._balancer.order(client[0], now_s)
        if not order:
            return None
        self._balancer.connected(client[0], order[0], now_s)
        flow = self._flows[client] = _Flow(self, client, order[0])
        self._tasks.run("proxy datagrams", self._connect(flow), self._balancer.rule.owner)
        if self._timer is None:
            self._timer = self._seams.clock.call_later(_IDLE_TIMEOUT_S, self._expire)
        return flow

    async def _connect(self, flow: _Flow) -> None:
        network, backend = self._seams.network, flow.backend
        try:
            if isinstance(network, DatagramRouter):
                transport = await network.open_datagrams((backend.host, backend.port), flow)
            else:
                anywhere = "::" if ":" in backend.host else "0.0.0.0"
                transport = await network.listen_udp(anywhere, 0, lambda: flow)
        except OSError as error:
            log.warning("failed to open a socket for a UDP client: %s", error)
            self._seams.clock.call_later(_RETRY_S, flow.close)
            return
        flow.opened(transport)

    def _drop_idle(self, idle_s: float) -> None:
        now_s = self._seams.clock.now()
        for client in [c for c, f in self._flows.items() if now_s - f.last_s >= idle_s]:
            self._drop(client)

    def _expire(self) -> None:
        self._drop_idle(_IDLE_TIMEOUT_S)
        again = bool(self._flows)
        self._timer = None
        if again:
            self._timer = self._seams.clock.call_later(_IDLE_TIMEOUT_S, self._expire)

    def _drop(self, client: Address) -> None:
        flow = self._flows.pop(client, None)
        if flow is not None:
            flow.close()

    def reply(self, data: bytes, client: Address) -> None:
        if self._transport is not None and not self._transport.is_closing():
            send_datagram(self._transport, data, client)

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        for client in list(self._flows):
            self._drop(client)
