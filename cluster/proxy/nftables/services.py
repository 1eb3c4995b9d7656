"""Generates the nftables objects for one address and port of a Service."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from ipaddress import IPv4Network, IPv6Network, collapse_addresses

from cluster.machinery import ip_families
from cluster.machinery.endpoints import Backend
from cluster.netfilter import families
from cluster.netfilter.families import Family
from cluster.netfilter.objects import Element, Objects
from cluster.proxy.nftables.table import (
    COMMON_MAX,
    ENDPOINTS,
    MASQUERADED,
    PORTS,
    REFUSED,
    REFUSED_PODS,
    SERVICES,
)
from cluster.proxy.node_ranges import NodeRanges, has_others
from cluster.proxy.rules import Frontend, Rule

_SEEN_S = 3600
"""How long a client is remembered after its affinity has expired."""
_SEED = "0x72617931"
"""The hash seed. It is the same on all nodes, so all pick the same endpoint for a new client."""


def objects(frontend: Frontend, rule: Rule, ranges: NodeRanges) -> Objects:
    """Return the nftables objects of one frontend.

    Most frontends need only map elements, which are the cheapest objects to update.
    """
    if not rule.reachable:
        refused = REFUSED_PODS if has_others(rule) else REFUSED
        return Objects({} if rule.at_node else {(refused, _key(frontend)): ""})
    elements = _masqueraded(frontend, rule, ranges)
    if _is_common(rule):
        elements |= _endpoints(frontend, rule)
    protocol, where = frontend.protocol.lower(), PORTS if rule.at_node else SERVICES
    own = f"{protocol}-{_word(frontend.host)}-{frontend.port}"
    chains = _chains(own, protocol, rule)
    verdict, *more = chains[own]
    elements[where, _key(frontend)] = f"goto {own}" if more else verdict
    return Objects(elements, chains if more else {}, _memory(rule))


def _chains(own: str, protocol: str, rule: Rule) -> dict[str, tuple[str, ...]]:
    if rule.inside is None:
        return {own: (*_conditions(rule), *_choice(protocol, rule))}
    inner = f"{own}-inside"
    ip, pods = _family(rule).ip, rule.inside.pods
    ways = [f"{ip} saddr {pods} goto {inner}"] if pods else []
    ways.append(f"fib saddr type local goto {inner}")
    return {
        own: (*_conditions(rule), *ways, *_choice(protocol, rule)),
        inner: tuple(_draw(protocol, replace(rule, backends=rule.inside.backends))),
    }


def _family(rule: Rule) -> Family:
    """Return the IP family that all addresses of a rule share."""
    return families.of(rule.reachable[0].host)


def _word(address: str) -> str:
    """Escape an IP address for use in an nftables name, which cannot contain colons."""
    return address.replace(":", "_")


def _is_common(rule: Rule) -> bool:
    return not rule.is_sticky and 0 < len(rule.backends) <= COMMON_MAX


def _choice(protocol: str, rule: Rule) -> list[str]:
    """Return the rules that send a client to one of the endpoints."""
    if not rule.backends:
        return [] if rule.at_node else ["reject"]
    return [f"goto pick-{len(rule.backends)}"] if _is_common(rule) else _draw(protocol, rule)


def _draw(protocol: str, rule: Rule) -> list[str]:
    """Return the endpoint selection rules for a frontend that cannot use the shared chains.

    This applies to frontends with session affinity or with very many endpoints.
    """
    ip = _family(rule).ip
    known = {backend: _clients(backend, rule) for backend in rule.backends if rule.is_sticky}
    ways = {
        backend: f"meta l4proto {protocol} "
        + (f"update @{known[backend]} {{ {ip} saddr }} " if known else "")
        + f"dnat to {ip_families.host_port(backend.host, backend.port)}"
        for backend in rule.backends
    }
    stay = [f"{ip} saddr @{clients} {ways[backend]}" for backend, clients in known.items()]
    count, numbered = len(ways), list(enumerate(ways.values()))
    drawn = [f"numgen random mod {count - at} 0 {way}" for at, way in numbered]
    if not known or count == 1:
        return stay + drawn
    # All nodes send a new client to the same endpoint. A client whose affinity has expired gets a
    # random endpoint, because the hash would keep it on the same one forever.
    seen = _seen(rule)
    is_seen, mark_seen = f"{ip} saddr @{seen}", f"update @{seen} {{ {ip} saddr }}"
    redrawn = [f"{is_seen} {line}" for line in drawn]
    hashed = [f"jhash {ip} saddr mod {count} seed {_SEED} {at} {way}" for at, way in numbered]
    return [f"{is_seen} {mark_seen}", *stay, *redrawn, mark_seen, *hashed]


def _memory(rule: Rule) -> dict[str, str]:
    """Return the nftables sets that record session affinity: one per endpoint, and `_seen`.

    The sets have no explicit `size`, which would make the kernel preallocate 2 MB per endpoint. The
    kernel's default limit is 65,535 clients per set.
    """
    if rule.affinity_s is None:
        return {}
    options = f"type {_family(rule).address}; flags dynamic,timeout; timeout"
    sets = {_clients(backend, rule): f"{options} {_time(rule)};" for backend in rule.reachable}
    if len(sets) > 1:
        sets[_seen(rule)] = f"{options} {rule.affinity_s + _SEEN_S:.0f}s;"
    return sets


def without_shared(gone: Objects, left: Callable[[], Objects]) -> Objects:
    """Return the objects in `gone` that can be deleted because no other frontend uses them.

    The addresses of a Service share its affinity sets, and Services can share an endpoint that is
    not a pod. `left` returns the remaining objects and is called only when needed.
    """
    if not gone.sets and all(name != MASQUERADED for name, _ in gone.elements):
        return gone
    still = left()
    used = {key for key in still.elements if key[0] == MASQUERADED}
    elements = {key: value for key, value in gone.elements.items() if key not in used}
    sets = {name: text for name, text in gone.sets.items() if name not in still.sets}
    return replace(gone, elements=elements, sets=sets)


def shares(rule: Rule, ranges: NodeRanges) -> bool:
    """Whether a forwarding rule needs nftables objects that other rules may also use.

    Such objects exist for session affinity and for endpoints that are not pods.
    """
    return rule.is_sticky or not all(ranges.is_pod(each.host) for each in rule.reachable)


def _key(frontend: Frontend) -> str:
    return f"{frontend.host} . {frontend.protocol.lower()} . {frontend.port}"


def _endpoints(frontend: Frontend, rule: Rule) -> dict[Element, str]:
    return {
        (ENDPOINTS, f"{_key(frontend)} . {number}"): f"{backend.host} . {backend.port}"
        for number, backend in enumerate(rule.backends)
    }


def _masqueraded(frontend: Frontend, rule: Rule, ranges: NodeRanges) -> dict[Element, str]:
    """Return the set elements that enable masquerading for endpoints that are not pods.

    Their replies might otherwise bypass this host.
    """
    protocol = frontend.protocol.lower()
    return {
        (MASQUERADED, f"{backend.host} . {protocol} . {backend.port}"): ""
        for backend in rule.reachable
        if not ranges.is_pod(backend.host)
    }


def _conditions(rule: Rule) -> Iterator[str]:
    """Yield an nftables rule that drops traffic from outside the allowed source ranges, if any."""
    if rule.sources:
        yield f"{_family(rule).ip} saddr != {{ {', '.join(_collapsed(rule.sources))} }} drop"


def _collapsed(ranges: Sequence[str]) -> Iterator[str]:
    """Merge CIDRs of one family, because a set cannot contain overlapping ranges."""
    if families.of(ranges[0]) == families.V6:
        return map(str, collapse_addresses(map(IPv6Network, ranges)))
    return map(str, collapse_addresses(map(IPv4Network, ranges)))


def _clients(backend: Backend, rule: Rule) -> str:
    """Return the name of an endpoint's set of sticky clients, shared by the Service's addresses."""
    return f"clients/{rule.owner}/{_word(backend.host)}-{backend.port}-{_time(rule)}"


def _seen(rule: Rule) -> str:
    """Return the name of the set of a Service's recent clients."""
    return f"clients/{rule.owner}/seen-{_time(rule)}"


def _time(rule: Rule) -> str:
    return f"{rule.affinity_s:.0f}s"
