"""The DNS server component. It resolves cluster names and forwards all other queries."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, cast
from urllib.parse import urlsplit

import dnslib

from actors.component import Config, Health
from actors.injection import Fault
from actors.seams import Seams
from actors.seams.network import Listener
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, EventRecorder, Informer
from cluster.client.problem_events import ProblemEvents
from cluster.dns import messages, zone
from cluster.dns.faults import DnsFaults
from cluster.dns.reply_cache import SentAnswers
from cluster.dns.upstream import HostUpstream, NoAnswer, Upstream
from cluster.machinery import ip_families

log = logging.getLogger(__name__)

_TCP_IDLE_TIMEOUT_S = 10.0
_TCP_CONNECTIONS_MAX = 256
_TCP_QUERIES_MAX = 100
_ALIASES_MAX = 8


class Responder:
    """Resolves encoded DNS queries to encoded replies. `current` returns the current zone."""

    def __init__(
        self,
        current: Callable[[], zone.Zone | None],
        upstream: Upstream,
        *,
        fallthrough: bool = False,
    ) -> None:
        self._fallthrough = fallthrough
        self._current = current
        self._upstream = upstream
        self._rotation = 0
        self._sent = SentAnswers()

    def known(self, data: bytes) -> bytes | None:
        """Return the cached reply to a UDP query, if there is one."""
        return self._sent.find(self._current(), data)

    async def respond(
        self, data: bytes, *, tcp: bool, aliases: int = 0, client: str = ""
    ) -> bytes | None:
        """Return the reply to a DNS message, or None if the message is not a query.

        `client` is the sender's address, which is used for fault injection.
        """
        try:
            query = dnslib.DNSRecord.parse(data)
        except Exception as error:  # dnslib also raises struct.error and others.
            log.debug("malformed DNS message: %s", error)
            return None
        if query.header.qr or len(query.questions) != 1:
            return None
        if query.header.opcode != 0:
            return bytes(messages.failure(query, dnslib.RCODE.NOTIMP).pack())
        try:
            return await self._reply(query, data, tcp=tcp, aliases=aliases, client=client)
        except (
            dnslib.DNSError,
            dnslib.DNSLabelError,
            dnslib.buffer.BufferError,
            UnicodeError,
        ) as error:
            # The API accepts names that DNS cannot encode, such as a long externalName label.
            log.info("failed to encode the response for %s: %s", messages.name_of(query), error)
            return bytes(messages.failure(query, dnslib.RCODE.SERVFAIL).pack())

    async def _reply(
        self, query: Any, data: bytes, *, tcp: bool, aliases: int, client: str
    ) -> bytes:
        message = self._from_zone(query)
        if message is None:
            return await self._forwarded(query, data, tcp=tcp)
        if self._falls_through(query):
            # A failure would end the client's search before it reaches a name of this cluster.
            with contextlib.suppress(NoAnswer):
                reply = await self._upstream.ask(data, tcp=tcp)
                if messages.is_success(reply):
                    return reply
            return bytes(message.pack())
        has_alias = messages.is_alias_only(message)
        if has_alias and aliases < _ALIASES_MAX:
            await self._follow_alias(query, message, aliases + 1, client)
        if tcp:
            return bytes(message.pack())
        answer = messages.pack_for_udp(message, messages.udp_limit(query))
        if not aliases and not has_alias:
            self._sent.add(self._current(), data, answer)
        return answer

    def _falls_through(self, query: Any) -> bool:
        known = self._current() if self._fallthrough else None
        return known is not None and known.lacks_service(messages.name_of(query))

    def _from_zone(self, query: Any) -> Any | None:
        self._rotation += 1
        known = self._current()
        if known is None:  # Not synced yet: failing is better than a wrong reply.
            return messages.failure(query, dnslib.RCODE.SERVFAIL)
        return messages.reply(query, known, self._rotation)

    async def _follow_alias(self, query: Any, message: Any, aliases: int, client: str) -> None:
        """Add the records of a CNAME's target, because stub resolvers do not follow it."""
        wanted = messages.question(str(message.rr[0].rdata), query)
        reply = await self.respond(bytes(wanted.pack()), tcp=True, aliases=aliases, client=client)
        if reply is not None:
            message.add_answer(*dnslib.DNSRecord.parse(reply).rr)

    async def _forwarded(self, query: Any, data: bytes, *, tcp: bool) -> bytes:
        try:
            return await self._upstream.ask(data, tcp=tcp)
        except NoAnswer:
            return bytes(messages.failure(query, dnslib.RCODE.SERVFAIL).pack())


class UdpServer(asyncio.DatagramProtocol):
    def __init__(self, responder: Responder, tasks: Tasks) -> None:
        self._responder = responder
        self._tasks = tasks

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.DatagramTransport, transport)

    def datagram_received(self, data: bytes, addr: tuple[str | int, ...]) -> None:
        if known := self._responder.known(data):
            self._transport.sendto(known, addr)
        else:
            self._tasks.run("dns query", self._answer(data, addr))

    async def _answer(self, data: bytes, addr: tuple[str | int, ...]) -> None:
        reply = await self._responder.respond(data, tcp=False, client=str(addr[0]))
        if reply is not None and not self._transport.is_closing():
            self._transport.sendto(reply, addr)


class TcpServer(asyncio.Protocol):
    """Handles sequential queries on a TCP connection with an idle timeout."""

    open_count = 0

    def __init__(self, responder: Responder, tasks: Tasks) -> None:
        self._responder = responder
        self._tasks = tasks
        self._data = b""
        self._queries = 0
        self._task: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._client = (transport.get_extra_info("peername") or ("",))[0]
        TcpServer.open_count += 1
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(_TCP_IDLE_TIMEOUT_S, self._transport.abort)
        if TcpServer.open_count > _TCP_CONNECTIONS_MAX:
            self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._data += data
        if len(self._data) > 2 * 65537:
            self._transport.abort()
        elif self._task is None:
            self._task = self._tasks.run("dns connection", self._serve())

    async def _serve(self) -> None:
        while len(self._data) >= 2:
            size = 2 + int.from_bytes(self._data[:2], "big")
            if len(self._data) < size:
                break
            query, self._data = self._data[2:size], self._data[size:]
            self._queries += 1
            reply = await self._responder.respond(query, tcp=True, client=self._client)
            if reply is None or self._queries > _TCP_QUERIES_MAX:
                self._transport.close()
                return
            self._transport.write(len(reply).to_bytes(2, "big") + reply)
        self._task = None

    def connection_lost(self, exc: Exception | None) -> None:
        TcpServer.open_count -= 1
        self._timer.cancel()
        if self._task is not None:
            self._task.cancel()


@dataclass(frozen=True, kw_only=True)
class DnsServerSettings:
    address: str
    """`host:port` to listen on. For dual-stack, one per IP family, separated by a comma."""
    domain: str = "cluster.local"
    """The cluster domain."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    upstreams: Sequence[str] | None = None
    """Name servers for other domains. The default is the host's name servers."""
    fallthrough: bool = False
    """Whether to ask those servers for unknown Services, which an outer cluster may have."""


class DnsServer:
    """Serves DNS on one address per IP family."""

    def __init__(self) -> None:
        self._tasks = Tasks()
        self._zone: zone.Zone | None = None
        self._stale = True
        self._informers: list[Informer] = []
        self._listeners: list[Listener] = []
        self._udp: list[asyncio.DatagramTransport] = []
        self._client: Client | None = None
        self.address: str | None = None
        """The first listening address."""
        self._problem = ""

    async def start(self, seams: Seams, config: Config) -> None:
        """Start serving DNS. Raises OSError if the address is in use.

        A permission error does not prevent startup, and is reported by `health` instead.
        """
        settings = read(DnsServerSettings, config)
        places = [_host_and_port(each) for each in ip_families.each(settings.address)]
        self._builder = zone.ZoneBuilder(settings.domain)
        if settings.upstreams is None:
            upstream: Upstream = HostUpstream(seams.on_host(), {host for host, _ in places})
        else:
            upstream = Upstream(seams.on_host(), settings.upstreams)
        responder = Responder(self._current, upstream, fallthrough=settings.fallthrough)
        self._faults = DnsFaults(responder, seams)
        try:
            for host, port in places:
                await self._listen(seams, host, port, responder)
        except PermissionError as error:  # Pods can still run, only without DNS.
            self._problem = f"cannot listen on {settings.address}: {error}"
            log.warning(self._problem)
        self._client = Client(ClientConfig.from_dict(settings.client), seams, "dns")
        self._events = EventRecorder(self._client, seams, "dns")
        self._events.start()
        self._problems = ProblemEvents(self._events)
        self._services = Informer(self._client, "services")
        self._slices = Informer(self._client, "endpointslices.discovery.k8s.io")
        self._informers = [self._services, self._slices]
        for informer in self._informers:
            informer.subscribe(self._on_change)
            informer.start()

    async def _listen(self, seams: Seams, host: str, port: int, responder: Responder) -> None:
        listener = await seams.network.listen(
            host, port, lambda: TcpServer(responder, self._tasks), reuse_port=True
        )
        self._listeners.append(listener)
        port = port or listener.port
        udp = await seams.network.listen_udp(
            host, port, lambda: UdpServer(responder, self._tasks), reuse_port=True
        )
        self._udp.append(udp)
        self.address = self.address or ip_families.host_port(host, port)

    def _on_change(self, *_: object) -> None:
        self._stale = True

    def _current(self) -> zone.Zone | None:
        """Return the current zone, or None if the informers have not synced.

        The zone is rebuilt lazily on the first query after a change, so several changes cause only
        one rebuild.
        """
        if not self._informers or not all(each.has_synced for each in self._informers):
            return None
        if self._stale or self._zone is None:
            self._stale = False
            self._zone = self._builder.build(self._services.list(), self._slices.list())
            self._problems.replace("zone", self._builder.problems)
        return self._zone

    async def stop(self) -> None:
        for listener in self._listeners:
            await listener.close()
        for udp in self._udp:
            udp.close()
        await self._tasks.stop()
        for informer in self._informers:
            await informer.stop()
        if self._client is not None:
            await self._events.stop()
            await self._client.close()

    def faults(self) -> dict[str, Fault]:
        """Return the DNS faults that can be injected (see `actors.injection`)."""
        return self._faults.faults(self._problem)

    async def health(self) -> Health:
        ready = bool(self._informers) and all(i.has_synced for i in self._informers)
        return Health(ready, self._problem if ready else "waiting for the API server")


def _host_and_port(text: str) -> tuple[str, int]:
    """Parse `HOST:PORT` or `[HOST]:PORT`. The port is optional."""
    parts = urlsplit(f"//{text}")
    return parts.hostname or "", 53 if parts.port is None else parts.port
