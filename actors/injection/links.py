"""Cuts, delays or throttles the connections that a running process opens.

Connections that are open when a fault begins are closed, and new connections are impaired. Loss is
modelled as TCP presents it: a lost segment arrives one retransmission timeout later, and delays the
segments after it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import socket
import ssl
import stat
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, cast
from weakref import WeakSet

from actors.injection import Evidence
from actors.injection.impairment import Impairment
from actors.seams.network import Network, ProtocolFactory
from actors.tasks import Tasks

Address = tuple[str, int]
RETRANSMISSION_S = 0.2


class Relay(asyncio.Protocol):
    """Sits between a real transport and its protocol, and forwards calls in both directions."""

    _transport: asyncio.Transport

    def __init__(self, protocol: asyncio.Protocol) -> None:
        self.protocol = protocol

    # ---- as a protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.protocol.connection_made(cast(asyncio.Transport, self))

    def connection_lost(self, exc: Exception | None) -> None:
        self.protocol.connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        self.protocol.data_received(data)

    def eof_received(self) -> bool | None:
        return self.protocol.eof_received()

    def pause_writing(self) -> None:
        self.protocol.pause_writing()

    def resume_writing(self) -> None:
        self.protocol.resume_writing()

    # ---- as a transport

    def write(self, data: bytes) -> None:
        self._transport.write(data)

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.write(b"".join(parts))

    def __getattr__(self, name: str) -> Any:
        """Delegate all other transport methods, such as `abort`, to the real transport."""
        if name == "_transport":  # The connection has not been made yet.
            raise AttributeError(name)
        return getattr(self._transport, name)


@dataclass(frozen=True, eq=False)
class LinkRule(Impairment):
    """A rule that impairs the connections to a set of addresses.

    All of these connections share one bandwidth limit. A lost segment is delayed by exactly one
    retransmission timeout.
    """

    to: frozenset[Address]
    observed: Evidence

    def late_s(self, randomness: random.Random) -> float:
        lost = randomness.random() < self.loss
        self.observed["segments lost and resent"] += lost
        self.observed["segments delayed"] += bool(self.delay_s or self.jitter_s or self.bytes_per_s)
        return self.latency_s(randomness) + lost * RETRANSMISSION_S


class LinkFaults:
    """The active link impairment rules of one process."""

    def __init__(self, connect: Callable[..., Any]) -> None:
        self._connect = connect
        self._rules: list[LinkRule] = []
        self._links = WeakSet[SlowLink]()
        self._changed = asyncio.Event()
        self.randomness = random.Random()

    @classmethod
    def of(cls, network: Network) -> LinkFaults:
        """Return the network's rules, wrapping `network.connect` on first use."""
        found = vars(network).get("connect")
        if found is None:
            made = cls(network.connect)
            setattr(network, "connect", made.connect)  # noqa: B010 - shadows the method
            return made
        return cast(LinkFaults, found.__self__)

    def add(self, rule: LinkRule) -> Callable[[], None]:
        def undo() -> None:
            self._rules.remove(rule)
            self._changed.set()
            for link in [*self._links]:
                link.mend()

        self._rules.append(rule)
        try:
            closed = end_connections(rule.to)
        except BaseException:
            undo()
            raise
        if rule.cut:
            rule.observed["connections cut"] += closed
        return undo

    def rules(self, address: Address) -> list[LinkRule]:
        return [rule for rule in self._rules if address in rule.to]

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        address = (host, port)
        for rule in self.rules(address):
            rule.observed["connection attempts blocked"] += rule.cut
        while any(rule.cut for rule in self.rules(address)):
            self._changed.clear()
            await self._changed.wait()
        if not self.rules(address):
            found: tuple[asyncio.Transport, Any] = await self._connect(
                host, port, factory, tls=tls, server_name=server_name
            )
            return found
        link = SlowLink(address, cast(asyncio.Protocol, factory()), self)
        self._links.add(link)
        await self._connect(host, port, lambda: link, tls=tls, server_name=server_name)
        return cast(asyncio.Transport, link), link.protocol


class Lane:
    """One direction of a link, which delays data but preserves its order."""

    def __init__(self, deliver: Callable[[bytes], None]) -> None:
        self._deliver = deliver
        self._under_way: deque[tuple[float, bytes]] = deque()
        self.size_bytes = 0
        self.empty = asyncio.Event()
        self.empty.set()

    def put(self, data: bytes, late_s: float) -> None:
        loop = asyncio.get_running_loop()
        last_s = self._under_way[-1][0] if self._under_way else 0.0
        self._under_way.append((max(loop.time() + late_s, last_s), data))
        self.size_bytes += len(data)
        if len(self._under_way) == 1:
            self.empty.clear()
            self._arrive()

    def flush(self) -> None:
        self._under_way = deque((0.0, data) for _, data in self._under_way)
        self._arrive()

    def _arrive(self) -> None:
        loop = asyncio.get_running_loop()
        while self._under_way and self._under_way[0][0] <= loop.time():
            _, data = self._under_way.popleft()
            self.size_bytes -= len(data)
            self._deliver(data)
        if self._under_way:
            loop.call_at(self._under_way[0][0], self._arrive)
        else:
            self.empty.set()


class SlowLink(Relay):
    """A connection that delays its data according to the impairment rules for its remote
    address.
    """

    def __init__(self, address: Address, protocol: asyncio.Protocol, faults: LinkFaults) -> None:
        super().__init__(protocol)
        self._address, self._faults = address, faults
        self._in, self._out = Lane(self._deliver), Lane(self._send)
        self._tasks = Tasks()

    def _late_s(self, data: bytes, direction: str) -> float:
        rules, now_s = self._faults.rules(self._address), asyncio.get_running_loop().time()
        queued_s = max((rule.queue(len(data), direction, now_s) for rule in rules), default=0.0)
        return queued_s + sum(rule.late_s(self._faults.randomness) for rule in rules)

    def mend(self) -> None:
        """Deliver all delayed data immediately if this connection is no longer impaired."""
        if not self._faults.rules(self._address):
            self._in.flush()
            self._out.flush()

    def data_received(self, data: bytes) -> None:
        self._in.put(bytes(data), self._late_s(data, "in"))

    def _deliver(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self.protocol.data_received(data)

    def write(self, data: bytes) -> None:
        self._out.put(bytes(data), self._late_s(data, "out"))

    def _send(self, data: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(data)

    def close(self) -> None:
        """Close the connection after the delayed data has been sent."""
        self._tasks.run("close", self._close())

    async def _close(self) -> None:
        await self._out.empty.wait()
        self._transport.close()

    def get_write_buffer_size(self) -> int:
        return self._out.size_bytes + self._transport.get_write_buffer_size()


def end_connections(addresses: frozenset[Address]) -> int:
    """Shut down this process's connections to these addresses, and return how many were closed."""
    closed = 0
    for name in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            if stat.S_ISSOCK(os.fstat(int(name)).st_mode):
                closed += _end_if_to(addresses, socket.socket(fileno=os.dup(int(name))))
    return closed


def _end_if_to(addresses: frozenset[Address], connection: socket.socket) -> bool:
    with connection:
        over_ip = connection.family in (socket.AF_INET, socket.AF_INET6)
        matches = over_ip and connection.getpeername()[:2] in addresses
        if matches:
            connection.shutdown(socket.SHUT_RDWR)
        return matches
