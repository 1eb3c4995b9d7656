"""Forwards host ports to the nodes and to load balancers, for `raykube up --publish`.

If the cluster runs as root, the `PublishedPorts` component does the forwarding. In a rootless
cluster, a process outside the namespaces applies the same rules (see
`cluster.rootless.forwarding`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping, Sequence

from actors.component import Config, Health
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, Informer
from cluster.compose.node_options import ALL_ADDRESSES, PortMapping
from cluster.machinery import ip_families, isolation, meta
from cluster.machinery.addresses import parse_network, without_zeros
from cluster.machinery.endpoints import Backend
from cluster.machinery.meta import Object
from cluster.proxy import machine_addresses
from cluster.proxy.rules import Frontend, Rule, address_of, is_ingress
from cluster.proxy.userspace import UserspaceProxy

_REFRESH_S = 2.0


def rules(
    mappings: Iterable[PortMapping],
    nodes: Mapping[str, str],
    host_addresses: Sequence[str] | None = None,
    services: Iterable[Object] = (),
) -> dict[Frontend, Rule]:
    """Return the forwarding rules. `nodes` maps node names to addresses.

    A TCP connection tries each node until one accepts, so a host port is found on whichever node
    runs its pod. If none does, it goes to the oldest load balancer among `services` that has the
    port. UDP traffic always goes to the first node.

    Pass `host_addresses` if the forwarder runs in the same network namespace as the nodes. Each
    address is then bound separately, because a wildcard listener would accept the forwarder's own
    connections.
    """
    balancers = sorted(filter(_is_users_balancer, services), key=isolation.age)
    found = {}
    for mapping in mappings:
        addresses = [address for name, address in nodes.items() if mapping.node in ("", name)]
        addresses = addresses[:1] if mapping.protocol == "UDP" else [*dict.fromkeys(addresses)]
        backends = tuple(Backend(address, mapping.node_port) for address in addresses)
        hosts: Sequence[str] = [mapping.address]
        if host_addresses is not None:
            hosts = host_addresses if mapping.address == ALL_ADDRESSES else hosts
            hosts = [host for host in hosts if Backend(host, mapping.host_port) not in backends]
        fallback = _balancer_rule(mapping, balancers, addresses)
        owner = f"published port {mapping.host_port}"
        rule = Rule(owner, backends, shared=False, fallback=fallback)
        for host in hosts:
            found[Frontend(host, mapping.host_port, mapping.protocol)] = rule
    return found


def source_ranges(service: Object) -> tuple[str, ...]:
    """Return the CIDRs of a load balancer's allowed clients, in canonical form."""
    ranges = service["spec"].get("loadBalancerSourceRanges") or ()
    parsed = (parse_network(without_zeros(each.strip())) for each in ranges)
    # An unreadable range must not be dropped, because an empty list allows every client.
    return tuple(str(each[1]) if each else "0.0.0.0/32" for each in parsed)


def _is_users_balancer(service: Object) -> bool:
    spec = service["spec"]
    if spec.get("type") != "LoadBalancer" or spec.get("loadBalancerClass"):
        return False
    return bool(address_of(service, ip_families.IPV4)) and not is_ingress(service)


def _balancer_rule(
    mapping: PortMapping, balancers: Iterable[Object], nodes: Sequence[str]
) -> Rule | None:
    """Return a rule that leads to the first load balancer with a mapping's TCP port."""
    if mapping.protocol != "TCP":
        return None
    for service in balancers:
        for port in service["spec"].get("ports") or ():
            if (port["port"], port.get("protocol", "TCP")) != (mapping.node_port, "TCP"):
                continue
            backends = [Backend(address_of(service, ip_families.IPV4), port["port"])]
            # A host without a node has no route to cluster IPs.
            if node_port := port.get("nodePort"):
                backends += [Backend(node, node_port) for node in nodes]
            return Rule(meta.key(service), tuple(backends), sources=source_ranges(service))
    return None


class PublishedPorts:
    address = None

    def __init__(self) -> None:
        self._tasks = Tasks()
        self._proxy: UserspaceProxy | None = None
        self._problem = "starting"
        self._cleanup = contextlib.AsyncExitStack()

    async def start(self, seams: Seams, config: Config) -> None:
        mappings = [PortMapping(**each) for each in config["mappings"]]
        # With translated addresses, these ports are reached at a node's gateway address.
        privileged = [each for each in mappings if each.protocol == "TCP" and each.node_port < 1024]
        proxy = self._proxy = UserspaceProxy(seams)
        # A spec that raykube 0.4 has written has no client.
        informer = self._watch_services(seams, config["client"]) if "client" in config else None

        async def serve() -> None:
            while True:  # The host's addresses change, and a port in use may become free.
                services = informer.list() if informer is not None else []
                desired = rules(mappings, config["nodes"], machine_addresses.table(), services)
                if gateways := config.get("gateways"):
                    desired |= rules(privileged, gateways, machine_addresses.table(), services)
                self._problem = "; ".join(
                    f"failed to listen on {frontend.host}:{frontend.port}: {error.strerror}"
                    for frontend, error in (await proxy.apply(desired)).items()
                )
                await seams.clock.sleep(_REFRESH_S)

        self._tasks.keep("published ports", serve)

    def _watch_services(self, seams: Seams, connection: Config) -> Informer:
        client = Client(ClientConfig.from_dict(connection), seams, "published-ports")
        self._cleanup.push_async_callback(client.close)
        informer = Informer(client, "services", field_selector="spec.type=LoadBalancer")
        informer.start()
        self._cleanup.push_async_callback(informer.stop)
        return informer

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._cleanup.aclose()
        if self._proxy is not None:
            await self._proxy.stop()

    async def health(self) -> Health:
        return Health(not self._problem, self._problem)
