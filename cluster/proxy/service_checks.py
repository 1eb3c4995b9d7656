"""Leaves out the parts of a Service that cannot be programmed, and reports why.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address

from cluster.machinery import endpoints, ip_families
from cluster.machinery.isolation import Problem
from cluster.machinery.meta import Object
from cluster.proxy import health_checks, rules
from cluster.proxy.health_checks import Address, Check
from cluster.proxy.rules import Frontend, LocalNode, Rule

FRONTENDS_MAX = 20_000
"""Combinations of address and port in one Service, per IP family."""
ENTRIES_MAX = 100_000
"""Combinations of frontend and endpoint or source range in one Service, per IP family."""
NOT_PROGRAMMED = "FailedToProgram"


@dataclass
class ServiceRules:
    """The rules and health checks of one Service on one node."""

    rules: dict[Frontend, Rule] = field(default_factory=dict)
    checks: dict[Address, Check] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)


def program(service: Object, slices: Sequence[Object], places: Sequence[LocalNode]) -> ServiceRules:
    """Translate a Service for each IP family of the node. Never raises."""
    result = ServiceRules()
    try:
        result.problems += _invalid_ports(slices)
        for here in places:
            _add_family(result, service, slices, here)
    except Exception as error:  # One unforeseen object must not stop the updates of all Services.
        message = f"failed to translate the Service into proxy rules: {error!r}; check its spec"
        return ServiceRules(problems=[Problem(service, NOT_PROGRAMMED, message)])
    return result


def _add_family(
    result: ServiceRules, service: Object, slices: Sequence[Object], here: LocalNode
) -> None:
    if not rules.address_of(service, here.family):
        return
    if excess := _excess(service, slices, here.family):
        message = f"the Service is not programmed: {excess}; split it into several Services"
        result.problems.append(Problem(service, NOT_PROGRAMMED, message))
        return
    external = ip_families.among(service["spec"].get("externalIPs") or (), here.family)
    if unusable := {each: why for each in external if (why := _unusable(each, here))}:
        address, why = next(iter(unusable.items()))
        message = f"external IP {address} is ignored: it is {why}; remove it from spec.externalIPs"
        result.problems.append(Problem(service, "InvalidExternalIP", message))
        usable = [each for each in external if each not in unusable]
        service = service | {"spec": service["spec"] | {"externalIPs": usable}}
    result.rules |= rules.of_service(service, slices, here)
    result.checks |= health_checks.of_service(service, slices, here)


def _invalid_ports(slices: Sequence[Object]) -> Iterator[Problem]:
    """Yield a problem for each EndpointSlice that has an invalid port number.

    The API server accepts any integer as a port.
    """
    for each in slices:
        numbers = (port.get("port") for port in each.get("ports") or ())
        if invalid := [n for n in numbers if n is not None and not endpoints.is_port(n)]:
            message = f"port {invalid[0]} is ignored: use a port number from 1 to 65535"
            yield Problem(each, "InvalidPort", message)


def _excess(service: Object, slices: Sequence[Object], family: str) -> str:
    """Return an error message if a Service would need too many rules, or "".

    The size is computed before the rules are built, because it is the product of ports, addresses
    and endpoints.
    """
    spec = service["spec"]
    ports = spec.get("ports") or ()
    external = ip_families.among(spec.get("externalIPs") or (), family)
    balanced = [*rules.balancer_addresses(service, family)]
    addresses = 1 + len(external) + len(balanced) + any(port.get("nodePort") for port in ports)
    if (frontends := addresses * len(ports)) > FRONTENDS_MAX:
        return f"it has {frontends} combinations of address and port (limit: {FRONTENDS_MAX})"
    by_port = rules.slices_by_port(rules.of_family(slices, family))
    matching = (each for port in ports for each in by_port.get(rules.port_key(port), ()))
    backends = sum(len(each["endpoints"]) for each in matching)
    sources = len(balanced) * len(ports) * len(spec.get("loadBalancerSourceRanges") or ())
    if (entries := addresses * backends + sources) > ENTRIES_MAX:
        what = "combinations of address, port and endpoint or source range"
        return f"it has {entries} {what} (limit: {ENTRIES_MAX})"
    return ""


def _unusable(external_ip: str, here: LocalNode) -> str:
    """Return why an external IP cannot be used, or "" if it can.

    Addresses in the pod CIDR are not allowed, except for the first address of each node's range,
    which belongs to the node.
    """
    address, ranges = ip_address(external_ip), here.ranges
    if address.is_multicast:
        return "a multicast address"
    if ranges is not None and address in ranges.all and address != ranges.of(external_ip)[1]:
        return "in the address range of pods"
    return ""
