"""The complete routing plan for one HAProxy. This module performs no I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property

from cluster.ingress import patterns
from cluster.ingress.routes import (
    Certificate,
    Entry,
    Owner,
    Problem,
    Route,
    ServicePort,
    certificates_in_order,
    closed,
    ordered,
)

_FIRST, _RANGE = 20_000, 10_000
PATTERNS_MAX = 64
"""Regular expressions per namespace and host. Each request to the host may evaluate all of them."""


@dataclass(frozen=True)
class Plan:
    """The routes and certificates that one HAProxy serves.

    `entries` holds the entry points that accept requests, and whether each uses TLS.
    """

    entries: Mapping[Entry, bool] = field(default_factory=dict)
    routes: tuple[Route, ...] = ()
    certificates: tuple[Certificate, ...] = ()
    problems: tuple[tuple[Owner, Problem], ...] = field(default=(), compare=False)
    """The problems that arise from combining objects."""

    @classmethod
    def of(
        cls,
        entries: Mapping[Entry, bool],
        routes: Iterable[Route],
        certificates: Iterable[Certificate],
    ) -> Plan:
        routes, claims = [*routes], [*certificates]
        excess = _with_too_many_patterns(routes)
        served = ordered(closed(each) if each.owner in excess else each for each in routes)
        granted = certificates_in_order(claims)
        problems = (*excess.items(), *_lost_names(claims, granted).items())
        return cls(entries, tuple(served), tuple(granted), problems)

    @cached_property
    def routes_by_owner(self) -> dict[Owner, list[Route]]:
        found: dict[Owner, list[Route]] = {}
        for route in self.routes:
            found.setdefault(route.owner, []).append(route)
        return found

    @cached_property
    def routes_by_entry(self) -> dict[Entry, list[Route]]:
        found: dict[Entry, list[Route]] = {}
        for route in self.routes:
            found.setdefault(route.entry, []).append(route)
        return found

    @property
    def open(self) -> list[Entry]:
        """The frontend ports that HAProxy can serve, excluding TLS ports that have no
        certificate.
        """
        certified = {each.entry for each in self.certificates}
        return sorted(each for each, tls in self.entries.items() if not tls or each in certified)

    @cached_property
    def services(self) -> Counter[ServicePort]:
        """Count the backends that use each Service port."""
        backends = {backend for route in self.routes for _, backend in route.backends}
        return Counter(backend.service for backend in backends if backend.service is not None)


def _with_too_many_patterns(routes: Iterable[Route]) -> dict[Owner, Problem]:
    """Return the objects that exceed the limit of regular expressions per namespace and host.

    Older objects take precedence.
    """
    seen: dict[tuple[str, str], set[str]] = defaultdict(set)
    found = {}
    costly = (route for route in routes if not patterns.is_literal(route.match.pattern))
    for route in sorted(costly, key=lambda each: each.age):
        known = seen[route.owner.namespace, route.match.host]
        if len(known) < PATTERNS_MAX:
            known.add(route.match.pattern)
        elif route.match.pattern not in known:
            limit = f"more than {PATTERNS_MAX} regular expressions for host {route.match.host!r}"
            message = f"the namespace has {limit}; use fewer"
            found[route.owner] = Problem("NotServed", message)
    return found


def _lost_names(
    claims: Iterable[Certificate], granted: Iterable[Certificate]
) -> dict[Owner, Problem]:
    holders = {(each.entry, name): each.owner for each in granted for name in each.names}
    text = "an older object in another namespace has a certificate for this host; use another host"
    return {
        each.owner: Problem("TLSNotServed", f"{name}: {text}")
        for each in claims
        for name in each.names
        if holders.get((each.entry, name), each.owner).namespace != each.owner.namespace
    }


def inner_ports(entries: Iterable[Entry], known: Mapping[Entry, int]) -> dict[Entry, int]:
    """Choose the port on the node at which HAProxy listens for each Service port in `entries`.

    The assignments in `known` are kept. The Service's own port number cannot be used, because a
    load balancer may occupy it and several Services may have the same port.
    """
    wanted = sorted(entries)
    found = {each: known[each] for each in wanted if each in known}
    taken = set(found.values())
    for each in wanted:
        if each not in found and len(taken) < _RANGE:
            candidates = (_FIRST + (each.port + step) % _RANGE for step in range(_RANGE))
            found[each] = next(inner for inner in candidates if inner not in taken)
            taken.add(found[each])
    return found
