"""Chooses the address at which a process outside the cluster reaches a Service."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from actors import ports
from cluster.client import Client
from cluster.handle import service_relay
from cluster.kubelet.host.node_object import tunnel_host
from cluster.machinery import endpoints, meta
from cluster.machinery.meta import Object
from cluster.machinery.node_matching import ADDED
from cluster.rootless import access
from cluster.translation import peers

Address = tuple[str, int]
_REAL_NODES = "!raykube.dev/fleet"


class NoRoute(LookupError):
    """Neither a node on this host nor an exposed port leads to a Service."""


async def resolve(
    client: Client, directory: Path, name: str, port: int | str | None, namespace: str
) -> Address:
    """Return a Service's address for this host. Raises ApiError, ClientError or LookupError."""
    name, *domain = name.split(".")
    namespace = domain[0] if domain else namespace or "default"
    service = await client.get("services", name, namespace)
    nodes = (await client.list("nodes", label_selector=_REAL_NODES))["items"]
    is_headless = service["spec"].get("clusterIP") == "None"
    slices = await service_relay.slices_of(client, service) if is_headless else []
    can_relay = protocol(service, port) == "TCP" and service["spec"].get("selector")
    # The autoscaler removes an idle node even while a Ray task on its host uses the Service.
    temporary = [node for node in nodes if can_relay and _is_temporary(node)]
    is_here = any(ports.is_local(address) for node in temporary for address in _addresses(node))
    try:
        address = await asyncio.to_thread(  # `access.forward` blocks.
            choose,
            service,
            port,
            [node for node in nodes if node not in temporary],
            slices,
            ports.is_local,
            api_is_on_loopback=client.config.servers[0].partition("//")[2].startswith("127."),
            forward=(lambda *_: None) if is_here else partial(access.forward, str(directory)),
        )
    except NoRoute:
        if not can_relay:
            raise
        relayed = client.config, service, _port(service, port)
        return await asyncio.to_thread(service_relay.open_relay, *relayed)
    return peers.local_address(nodes, protocol(service, port), address)


def _is_temporary(node: Object) -> bool:
    return ADDED in (node["metadata"].get("labels") or {})


def choose(
    service: Object,
    port: int | str | None,
    nodes: Sequence[Object],
    slices: Sequence[Object],
    is_local: Callable[[str], bool],
    *,
    api_is_on_loopback: bool,
    forward: Callable[[str, int, str], Address | None] = lambda *_: None,
) -> Address:
    """Return the host and port for reaching a Service. Raises LookupError if it is unreachable.

    The cluster IP is preferred, but it works only on hosts that run a node. If the nodes are
    in namespaces, `forward` returns a local address that leads to a host, port and protocol there.
    """
    name, spec, chosen = meta.name(service), service["spec"], _port(service, port)
    if spec.get("type") == "ExternalName":
        return spec["externalName"], chosen["port"]
    tunnelled = any(map(tunnel_host, nodes))
    target = _target(service, chosen, slices)
    if not tunnelled and any(is_local(address) for node in nodes for address in _addresses(node)):
        return target
    if forwarded := forward(*target, protocol(service, port)):
        return forwarded
    if api_is_on_loopback and chosen.get("nodePort"):
        return "127.0.0.1", chosen["nodePort"]  # A cluster without root forwards its NodePorts.
    balancers = ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
    # Without root, a load balancer's address may be local, or its port another program's.
    for entry in () if tunnelled or peers.of_nodes(nodes) else balancers:
        return entry.get("ip") or entry["hostname"], chosen["port"]
    ready = [
        each for node in nodes if meta.condition_is(node, "Ready") for each in _addresses(node)
    ]
    if chosen.get("nodePort") and ready:
        return ready[0], chosen["nodePort"]
    raise NoRoute(
        f"Service {name} is not reachable from this host, which has no node of the cluster: give "
        "the Service the type LoadBalancer or NodePort"
    )


def protocol(service: Object, port: int | str | None) -> str:
    return str(_port(service, port).get("protocol", "TCP"))


def _target(service: Object, port: Object, slices: Sequence[Object]) -> Address:
    """Return a Service's address inside the cluster. Raises LookupError."""
    if (cluster_ip := service["spec"].get("clusterIP")) != "None":
        return cluster_ip, port["port"]
    for endpoint, backend in endpoints.of_port(port, slices):
        if endpoints.is_ready(endpoint):
            return backend.host, backend.port
    name = meta.name(service)
    raise LookupError(f"the headless Service {name} has no ready pod: wait for one first")


def _port(service: Object, wanted: int | str | None) -> Object:
    ports: list[Object] = service["spec"].get("ports") or []
    matching = [each for each in ports if wanted is None or wanted in _names(each)]
    if matching and len({each["port"] for each in matching}) == 1:
        return matching[0]
    listed = ", ".join(str(each.get("name") or each["port"]) for each in ports) or "none"
    problem = "needs the argument `port`" if matching else f"has no port {wanted or ''}".rstrip()
    raise LookupError(f"Service {meta.name(service)} {problem}; its ports: {listed}")


def _names(port: Object) -> tuple[int, str | None]:
    return port["port"], port.get("name")


def _addresses(node: Object) -> list[str]:
    if host := tunnel_host(node):
        return [host]
    found = (node.get("status") or {}).get("addresses") or ()
    return [each["address"] for each in found if each["type"] == "InternalIP"]
