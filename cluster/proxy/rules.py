"""Computes the Service addresses that a node serves and their backends.

The rules follow kube-proxy. Only ready endpoints are used, or serving terminating endpoints if none
is ready. A Local traffic policy restricts them to this node; otherwise topology hints for the node
or its zone apply. Session affinity is by client address. All proxy modes implement these rules.
This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from cluster.ingress import registration
from cluster.machinery import addresses, endpoints, ip_families, isolation
from cluster.machinery.endpoints import Backend, Endpoint, is_ready
from cluster.machinery.ip_families import IPV4
from cluster.machinery.meta import Object
from cluster.proxy.locality import InClusterBackends, Locality, Ranges

SERVICE_LABEL = "kubernetes.io/service-name"
AFFINITY_TIMEOUT_S = 10800.0
_OVER = ("Succeeded", "Failed")
_OF_OTHERS = ("service.kubernetes.io/service-proxy-name", "service.kubernetes.io/headless")
"""Labels that assign a Service or EndpointSlice to another proxy."""


class Frontend(NamedTuple):
    """An address that the proxy serves. `protocol` is "TCP" or "UDP"."""

    host: str
    port: int
    protocol: str


class Claim(IntEnum):
    """The kind of claim that a Service or pod has on a frontend address.

    The lowest value wins a conflict, so addresses and ports that the cluster allocates take
    precedence over those that users choose.
    """

    ALLOCATED = 0
    LOAD_BALANCER = 1
    HOST_PORT = 2
    EXTERNAL_IP = 3


@dataclass(frozen=True)
class Rule:
    """The backends of a frontend.

    `affinity_s` is the session affinity timeout, or None for round-robin. `owner` is the Service,
    or the pod with a host port, as NAMESPACE/NAME.
    """

    owner: str
    backends: tuple[Backend, ...]
    affinity_s: float | None = None
    kind: str = "Service"
    """The kind of the owner."""
    shared: bool = True
    """Whether the proxies of other nodes on the host also serve this address."""
    at_node: bool = False
    """Whether the address belongs to the node or its host instead of the Service."""
    locality: Locality | None = None
    """Set if the Service keeps clients on their own nodes."""
    sources: tuple[str, ...] = ()
    """The allowed client CIDRs. Empty allows all clients."""
    inside: InClusterBackends | None = None
    """For an external address with the `Local` policy: the backends for in-cluster clients, which
    are not limited to this node.
    """
    fallback: Rule | None = None
    """For a published TCP port: the backends to try, in their order, if all others refuse."""
    precedence: tuple[Claim, tuple[str, ...]] = field(default=(Claim.ALLOCATED, ()), compare=False)
    """The claim and the owner's age. Of two rules for one frontend, the lower one applies."""

    @property
    def is_sticky(self) -> bool:
        """Whether the rule has session affinity."""
        return self.affinity_s is not None

    @property
    def reachable(self) -> tuple[Backend, ...]:
        """All backends to which this rule can forward traffic.

        The backends for clients on other nodes (`locality`) are not included.
        """
        return self.backends if self.inside is None else (*self.backends, *self.inside.backends)

    def backends_of(self, client: str) -> tuple[Backend, ...]:
        """Return the backends that a client with this address may reach."""
        if self.sources and not any(ip_address(client) in ip_network(s) for s in self.sources):
            return ()
        if self.inside is not None and self.inside.has(client):
            return self.inside.backends
        near = self.locality
        return self.backends if near is None else near.backends(client, self.backends)


@dataclass(frozen=True)
class LocalNode:
    """The node that rules are computed for, with its addresses of one IP family.

    `ranges` is None if pods have no CIDRs. `beside` names all nodes on the same host, and `machine`
    holds the host addresses that this node serves for all of them.
    """

    node: str
    ip: str = ""
    ranges: Ranges | None = None
    zone: str = ""
    beside: Collection[str] = ()
    machine: tuple[str, ...] = ()
    family: str = IPV4


def build(
    services: Iterable[Object], slices: Iterable[Object], here: LocalNode
) -> dict[Frontend, Rule]:
    """Return all rules of a node for one IP family."""
    by_service = defaultdict(list)
    for item in slices:
        for key in service_of(item):
            by_service[key].append(item)
    return merge([of_service(each, by_service[_key(each)], here) for each in services])[0]


def merge(
    owners: Collection[Mapping[Frontend, Rule]],
) -> tuple[dict[Frontend, Rule], list[tuple[Frontend, Rule]]]:
    """Combine the forwarding rules of all Services and pods into one mapping, keyed by frontend.

    Also return the rules that were overridden by another rule for the same frontend.
    """
    merged: dict[Frontend, Rule] = {}
    overridden = []
    for rules in owners:
        if merged.keys().isdisjoint(rules):
            merged |= rules
            continue
        for frontend, rule in rules.items():
            if (other := merged.setdefault(frontend, rule)) is not rule:
                merged[frontend], loser = sorted((other, rule), key=lambda each: each.precedence)
                overridden.append((frontend, loser))
    return merged, overridden


def service_of(piece: Object) -> list[str]:
    """Return the NAMESPACE/NAME of an EndpointSlice's Service, if this proxy handles it."""
    name = (piece["metadata"].get("labels") or {}).get(SERVICE_LABEL)
    if not name or _is_of_others(piece) or piece.get("addressType") == "FQDN":
        return []
    return [f"{piece['metadata']['namespace']}/{name}"]


def of_service(service: Object, slices: Sequence[Object], here: LocalNode) -> dict[Frontend, Rule]:
    """Return a Service's forwarding rules, one for each of its addresses and ports.

    A rule that has no backends rejects connections.
    """
    if not (address := address_of(service, here.family)):
        return {}
    rules: dict[Frontend, Rule] = {}
    by_port = slices_by_port(of_family(slices, here.family))
    for port in service["spec"].get("ports") or ():
        found = endpoints.of_port(port, by_port.get(port_key(port), ()))
        rules |= _OfPort(service, address, port, found, here).rules()
    return rules


def port_key(port: Object) -> tuple[str, str]:
    """Return the name and protocol, which match a Service port with an EndpointSlice port."""
    return port.get("name") or "", port.get("protocol", "TCP")


def slices_by_port(slices: Iterable[Object]) -> dict[tuple[str, str], list[Object]]:
    """Split EndpointSlices into single-port slices, grouped by port.

    This keeps the cost linear for Services with many ports.
    """
    found = defaultdict(list)
    for each in slices:
        for port in each.get("ports") or ():
            found[port_key(port)].append(
                {"ports": [port], "endpoints": each.get("endpoints") or ()}
            )
    return found


def of_family(slices: Iterable[Object], family: str) -> list[Object]:
    return [each for each in slices if each.get("addressType", IPV4) == family]


def _key(service: Object) -> str:
    return f"{service['metadata']['namespace']}/{service['metadata']['name']}"


def address_of(service: Object, family: str) -> str:
    """Return the Service's cluster IP, or "" if this proxy does not handle it."""
    if service["spec"].get("type") == "ExternalName" or _is_of_others(service):
        return ""
    return ip_families.first(ip_families.of_service(service), family)


def is_ingress(service: Object) -> bool:
    """Return whether raykube has created a Service for Ingresses or for a Gateway.

    No user has asked for its NodePorts, so a single-host cluster does not open them to other hosts.
    """
    return registration.is_front(service)


def _is_of_others(found: Object) -> bool:
    return any(label in (found["metadata"].get("labels") or {}) for label in _OF_OTHERS)


@dataclass(frozen=True)
class _OfPort:
    """One port of a Service with all its endpoints."""

    service: Object
    address: str
    port: Object
    found: Sequence[Endpoint]
    here: LocalNode

    def rules(self) -> dict[Frontend, Rule]:
        spec, here = self.service["spec"], self.here
        near, rules = here.beside or [here.node], {}
        for address in self._outer_addresses():
            rule = self._outside(near, address)
            rules[self._at(address, "port")] = self._claimed(rule, Claim.EXTERNAL_IP)
        for address in balancer_addresses(self.service, here.family):
            rule = replace(self._outside(near, address), sources=_sources(spec, here.ip, address))
            rules[self._at(address, "port")] = self._claimed(rule, Claim.LOAD_BALANCER)
        rules[self._at(self.address, "port")] = self._inside()
        if self.port.get("nodePort") and here.ip:
            own = replace(self._outside([here.node], own_pods=True), at_node=True)
            rules[self._at(here.ip, "nodePort")] = own
            machine = replace(self._outside(near), at_node=True, shared=False)
            addresses: Iterable[str] = here.machine
            if is_ingress(self.service):
                addresses = (each for each in addresses if ip_address(each).is_loopback)
            rules |= {self._at(address, "nodePort"): machine for address in addresses}
        return rules

    def _claimed(self, rule: Rule, claim: Claim) -> Rule:
        return replace(rule, precedence=(claim, isolation.age(self.service)))

    def _at(self, host: str, port: str) -> Frontend:
        return Frontend(host, self.port[port], self.port.get("protocol", "TCP"))

    def _outer_addresses(self) -> list[str]:
        external = self.service["spec"].get("externalIPs") or ()
        return [*map(ip_families.canonical, ip_families.among(external, self.here.family))]

    def _inside(self) -> Rule:
        local = self.service["spec"].get("internalTrafficPolicy") == "Local"
        rule = self._rule(self._on([self.here.node]) if local else self._near())
        if self.here.ranges is None:
            return rule
        return replace(rule, locality=_locality(self.found, self.here.ranges, local=local))

    def _outside(self, near: Collection[str], address: str = "", *, own_pods: bool = False) -> Rule:
        """Return the rule for external traffic to a Service port.

        `near` holds the nodes that count as local under the `Local` policy. `address` is the
        Service address, which is also the source address when a host that has this address connects
        to it. If `own_pods` is set, only this node's pods count as in-cluster clients.
        """
        everywhere = self._rule(self._near())
        if self.service["spec"].get("externalTrafficPolicy") != "Local":
            return everywhere
        rule = self._rule(self._on(near))
        if rule == everywhere:
            return rule
        here = self.here
        ranges, machine = here.ranges, tuple(filter(None, (*here.machine, here.ip, address)))
        pods = str(ranges.own if own_pods else ranges.all) if ranges else ""
        return replace(rule, inside=InClusterBackends(machine, everywhere.backends, pods))

    def _near(self) -> Sequence[Endpoint]:
        return by_topology_hints(self.found, self.here.node, self.here.zone)

    def _on(self, nodes: Collection[str]) -> list[Endpoint]:
        return [each for each in self.found if each[0].get("nodeName") in nodes]

    def _rule(self, usable: Sequence[Endpoint]) -> Rule:
        affinity_s = _affinity_s(self.service["spec"])
        return Rule(_key(self.service), endpoints.choose(usable), affinity_s)


def balancer_addresses(service: Object, family: str) -> Iterator[str]:
    """Yield the load balancer's VIPs. Addresses with `ipMode: Proxy` are not intercepted."""
    balancer = (service.get("status") or {}).get("loadBalancer") or {}
    for entry in balancer.get("ingress") or ():
        address = ip_families.canonical(entry.get("ip") or "")
        is_vip = entry.get("ipMode", "VIP") == "VIP"
        if address and is_vip and ip_families.of(address) == family:
            yield address


def _sources(spec: Object, node_ip: str, address: str) -> tuple[str, ...]:
    """Return the client CIDRs that may use a load balancer address (`loadBalancerSourceRanges`).

    If the ranges include the node, the load balancer address is added too, because connections from
    the node have that source address.
    """
    given = [each.strip() for each in spec.get("loadBalancerSourceRanges") or ()]
    same = ip_families.among(given, ip_families.of(address))
    ranges = [ip_network(each, strict=False) for each in same]
    if any(not each.prefixlen for each in ranges):
        return ()
    if node_ip and any(ip_address(node_ip) in each for each in ranges):
        ranges.append(ip_network(address))
    return tuple(map(str, ranges))


def of_host_ports(pods: Iterable[Object], node_ip: str) -> dict[Frontend, Rule]:
    """Return the rules for the `hostPort`s of the node's pods on one of its addresses."""
    rules: dict[Frontend, Rule] = {}
    everywhere = "::" if ":" in node_ip else "0.0.0.0"
    for pod in pods:
        namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
        ip = ip_families.of_pod(pod, ip_families.of(node_ip))
        if not ip or ip == node_ip or pod["status"].get("phase") in _OVER:
            continue  # With host networking, the container binds the port itself.
        for port in host_ports(pod):
            host = port.get("hostIP") or everywhere
            # The API server accepts any text as `hostIP`.
            if addresses.parse(host) is None or ip_families.of(host) != ip_families.of(node_ip):
                continue
            where = node_ip if host == everywhere else ip_families.canonical(host)
            frontend = Frontend(where, port["hostPort"], port.get("protocol", "TCP"))
            backends = (Backend(ip, port["containerPort"]),)
            rule = Rule(f"{namespace}/{name}", backends, kind="Pod", at_node=True)
            rules[frontend] = replace(rule, precedence=(Claim.HOST_PORT, isolation.age(pod)))
    return rules


def host_ports(pod: Object) -> list[Object]:
    spec = pod["spec"]
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    ports = [port for container in containers for port in container.get("ports") or ()]
    return [port for port in ports if port.get("hostPort")]


def _locality(found: Sequence[Endpoint], ranges: Ranges, *, local: bool) -> Locality | None:
    """Return the backends to use for clients that run on other nodes.

    Returns None if the choice of backend does not depend on the client's node.
    """
    elsewhere = [each for each in found if ranges.is_elsewhere(each[1].host)]
    if local:
        others = defaultdict(list)
        for endpoint in elsewhere:
            others[ranges.of(endpoint[1].host)].append(endpoint)
        return Locality(ranges, {where: endpoints.choose(each) for where, each in others.items()})
    if not has_hints(found):
        return None
    places = {ranges.of(backend.host): endpoint for endpoint, backend in elsewhere}
    near = {
        where: by_topology_hints(found, each.get("nodeName") or "", each.get("zone") or "")
        for where, each in places.items()
    }
    chosen = {where: endpoints.choose(each) for where, each in near.items()}
    return Locality(ranges, chosen, endpoints.choose(found))


def _affinity_s(spec: Object) -> float | None:
    if spec.get("sessionAffinity") != "ClientIP":
        return None
    settings = (spec.get("sessionAffinityConfig") or {}).get("clientIP") or {}
    return float(settings.get("timeoutSeconds") or AFFINITY_TIMEOUT_S)


# The following code groups a node's rules by owner, so that an update recomputes only one owner's
# rules.


class OwnedRules:
    def __init__(self) -> None:
        self._of: dict[str, dict[Frontend, Rule]] = {}

    def replace(self, owner: str, rules: Mapping[Frontend, Rule]) -> None:
        """Set the rules of a Service or pod.

        Unchanged rules remain the same objects, because the proxier detects changes by identity.
        """
        before = self._of.get(owner, {})
        kept = {f: before[f] if before.get(f) == rule else rule for f, rule in rules.items()}
        if kept:
            self._of[owner] = kept
        else:
            self._of.pop(owner, None)

    def all(self) -> tuple[dict[Frontend, Rule], list[tuple[Frontend, Rule]]]:
        """Return the forwarding rules in effect, and the rules overridden because of an address
        conflict.
        """
        return merge(self._of.values())


# The following code selects endpoints by the topology hints of EndpointSlices.


def by_topology_hints(endpoints: Sequence[Endpoint], node: str, zone: str) -> Sequence[Endpoint]:
    """Return the endpoints hinted for this node, or else for its zone, or else all of them.

    Hints are used only if every ready endpoint has one, because they are written gradually.
    """
    ready = [endpoint for endpoint in endpoints if is_ready(endpoint[0])]
    for kind, name in (("forNodes", node), ("forZones", zone)):
        if all(_hints(endpoint, kind) for endpoint, _ in ready):
            near = [endpoint for endpoint in ready if name in _hints(endpoint[0], kind)]
            if near:
                return near
    return endpoints


def has_hints(endpoints: Sequence[Endpoint]) -> bool:
    return any(endpoint.get("hints") for endpoint, _ in endpoints)


def _hints(endpoint: Object, kind: str) -> list[str]:
    return [hint["name"] for hint in (endpoint.get("hints") or {}).get(kind) or ()]
