"""Selects backends by round-robin or client affinity, without I/O.

With affinity, a new client's backend is chosen by hashing its address, so all proxies agree.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from zlib import crc32

from cluster.machinery.endpoints import Backend
from cluster.proxy.rules import Rule

_CLIENTS_MAX = 10_000


class Balancer:
    """Selects the backend for each connection to one Service address and port.

    Session affinity entries are kept in an LRU cache.
    """

    def __init__(self, rule: Rule, first: int = 0) -> None:
        self.rule = rule
        self._next = first
        self._sticky: OrderedDict[str, tuple[Backend, float]] = OrderedDict()

    def order(self, client: str, now_s: float) -> Sequence[Backend]:
        """Return the backends to try for a new connection, in order of preference."""
        backends = self.rule.backends_of(client)
        first = crc32(client.encode()) if self.rule.is_sticky else self._next
        self._next += 1
        previous, last_s = self._sticky.get(client, (None, 0.0))
        if self.rule.affinity_s is not None and previous is not None and previous in backends:
            first = backends.index(previous)
            if now_s - last_s > self.rule.affinity_s:
                first += 1  # The hash would keep the client on the same backend forever.
        start = first % len(backends) if backends else 0
        fallback = self.rule.fallback.backends_of(client) if self.rule.fallback else ()
        return [*backends[start:], *backends[:start], *fallback]

    def connected(self, client: str, backend: Backend, now_s: float) -> None:
        """Record a client's backend for session affinity."""
        if self.rule.affinity_s is None:
            return
        self._sticky[client] = (backend, now_s)
        self._sticky.move_to_end(client)
        if len(self._sticky) > _CLIENTS_MAX:
            self._sticky.popitem(last=False)
