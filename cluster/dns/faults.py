"""Injects DNS faults for selected names and clients (see `actors.injection`).

The DNS servers of all nodes on a host share one address, and any of them may receive a pod's query.
A fault must therefore be injected into all of these servers, even if it targets only some pods.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Any, Protocol

import dnslib

from actors.errors import ActorError
from actors.injection import Fault, Injection
from actors.seams import Seams
from actors.settings import read
from actors.tasks import alongside
from cluster.dns import messages
from cluster.machinery import ip_families, wildcards

NO_ANSWER, DELAY, RANDOM = "NoAnswer", "Delay", "Random"
_EFFECTS = (NO_ANSWER, DELAY, RANDOM, "SERVFAIL", "NXDOMAIN")
_RANDOM_RANGES = {"A": ip_network("198.18.0.0/15"), "AAAA": ip_network("2001:db8::/32")}
"""These ranges are reserved, so that clients do not connect to a stranger's host."""


@dataclass(frozen=True, kw_only=True)
class DnsFaultSettings:
    """The settings of the `dns` fault. Invalid settings raise ValueError."""

    effect: str
    names: Sequence[str] = ()
    """Patterns with `*` and `?`, such as `*.svc.cluster.local`. Empty for all names."""
    clients: Sequence[str] = ()
    """Pod addresses. Empty for all clients."""
    share: float = 1.0
    delay_s: float = 0.0

    def __post_init__(self) -> None:
        if self.effect not in _EFFECTS:
            raise ValueError(f"effect must be one of {', '.join(_EFFECTS)}, not {self.effect!r}")
        if not 0 < self.share <= 1:
            raise ValueError(f"the share of queries must be above 0 and at most 1: {self.share}")
        if self.effect == DELAY and self.delay_s <= 0:
            raise ValueError("the effect Delay needs a delay above 0")


class _Rule:
    """The state of one injected DNS fault. Invalid settings raise ActorError."""

    def __init__(self, injection: Injection) -> None:
        try:
            self.settings = read(DnsFaultSettings, injection.settings)
            self.clients = {str(ip_address(each)) for each in self.settings.clients}
        except ValueError as error:
            raise ActorError(f"cannot inject the DNS fault: {error}") from error
        self._patterns = [each.lower().rstrip(".") for each in self.settings.names] or ["*"]
        self.observed, self.finished = injection.observed, asyncio.Event()

    def matches(self, query: Any, client: str) -> bool:
        if self.clients and ip_families.canonical(client) not in self.clients:
            return False
        if self.settings.effect == RANDOM and messages.type_of(query) not in _RANDOM_RANGES:
            return False
        name = messages.name_of(query)
        return any(wildcards.matches(pattern, name) for pattern in self._patterns)


class Responder(Protocol):
    async def respond(
        self, data: bytes, *, tcp: bool, aliases: int = 0, client: str = ""
    ) -> bytes | None: ...


class DnsFaults:
    """Applies DNS faults to a responder's queries.

    Its cache is bypassed while a fault is active.
    """

    def __init__(self, responder: Responder, seams: Seams) -> None:
        self._responder, self._seams = responder, seams
        self._respond = responder.respond
        self._rules: list[_Rule] = []

    def faults(self, problem: str = "") -> dict[str, Fault]:
        """Return the available faults. `problem` is why the server is not listening, or ""."""
        return {"dns": Fault(self._begin, lambda injection: _check(injection, problem))}

    def _begin(self, injection: Injection) -> Callable[[], None]:
        rule = _Rule(injection)
        if not self._rules:
            vars(self._responder).update(respond=self._answer, known=lambda data: None)
        self._rules.append(rule)
        return lambda: self._end(rule)

    def _end(self, rule: _Rule) -> None:
        self._rules.remove(rule)
        rule.finished.set()
        if not self._rules:
            for name in ("respond", "known"):
                vars(self._responder).pop(name)

    async def _answer(self, data: bytes, *, client: str = "", **options: Any) -> bytes | None:
        query, randomness = _parse(data), self._seams.randomness
        for rule in (*self._rules,) if query is not None else ():
            if rule.finished.is_set() or not rule.matches(query, client):
                continue
            if randomness.random() >= rule.settings.share:
                continue
            if rule.settings.effect != DELAY:
                return self._wrong_response(rule, query)
            rule.observed["queries delayed"] += 1
            delay = self._seams.clock.sleep(rule.settings.delay_s)
            async with alongside(delay, rule.finished.wait()) as waits:
                await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        return await self._respond(data, client=client, **options)

    def _wrong_response(self, rule: _Rule, query: Any) -> bytes | None:
        """Return the faulty response to a query, or None to drop the query.

        To keep clients from caching the response, errors have no SOA record and addresses have a
        TTL of 0.
        """
        effect = rule.settings.effect
        if effect == NO_ANSWER:
            rule.observed["queries dropped"] += 1
            return None
        if effect == RANDOM:
            rule.observed["queries given a random address"] += 1
            addresses = _RANDOM_RANGES[messages.type_of(query)]
            address = addresses[self._seams.randomness.randrange(addresses.num_addresses)]
            return bytes(messages.uncached_address(query, str(address)).pack())
        rule.observed["queries failed"] += 1
        return bytes(messages.failure(query, getattr(dnslib.RCODE, effect)).pack())


def _parse(data: bytes) -> Any | None:
    """Parse a DNS query, or return None unless it is valid and has exactly one question."""
    try:
        query = dnslib.DNSRecord.parse(data)
    except Exception:  # dnslib lets struct.error and others through.
        return None
    return query if not query.header.qr and len(query.questions) == 1 else None


def _check(injection: Injection, problem: str) -> None:
    if problem:
        raise ActorError(f"cannot inject the DNS fault: cluster DNS {problem}")
    for client in sorted(_Rule(injection).clients):
        if _is_host_address(client):
            raise ActorError(
                f"cannot inject the DNS fault for the pod at {client}: it shares the host's "
                "network, so its queries look like those of other pods; target nodes instead"
            )


def _is_host_address(address: str) -> bool:
    """Whether an address belongs to this host.

    The check uses the routing table and sends no packet. For a local destination, the kernel
    chooses that same address as the source.
    """
    parsed = ip_address(address)
    if parsed.is_loopback:
        return True
    family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 53))
        return ip_address(probe.getsockname()[0]) == parsed
    return False
