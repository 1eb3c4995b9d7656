"""Forwards connections from the host into a rootless cluster's namespaces.

This covers API servers, NodePorts, load balancers, published ports and the local registry. `python
-m cluster.cli.rootless.port_forwarder DIRECTORY [PID...]` runs for as long as the namespaces exist.
It then stops the given processes, which provide outbound connectivity.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import signal
import socket
import sys
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from actors.log_file import log_to_file
from actors.seams import system_seams
from cluster.cli.directory import spec_file
from cluster.cli.rootless.sockets import InsideNetwork
from cluster.client import Client, ClientConfig, Informer
from cluster.compose import ClusterSpec, api_address, published_ports
from cluster.compose.node_options import LOCALHOST
from cluster.kubelet.runtimes.helpers import linux
from cluster.kubelet.runtimes.records import Process
from cluster.machinery.endpoints import Backend
from cluster.proxy.rules import Frontend, Rule
from cluster.proxy.userspace import UserspaceProxy
from cluster.rootless import namespaces

log = logging.getLogger(__name__)

_LOOK_S = 1.0
Rules = dict[Frontend, Rule]


def to_servers(urls: Iterable[str]) -> Rules:
    """Return rules that forward each API server address to the same address in the namespaces."""
    found = [urlsplit(url) for url in urls]
    return {
        Frontend(at.hostname or "", at.port or 443, "TCP"): Rule(
            "api-server", (Backend(at.hostname or "", at.port or 443),)
        )
        for at in found
    }


def to_node_ports(services: Iterable[Any], nodes: Sequence[str]) -> Rules:
    """Return rules that forward node ports on all host addresses to the addresses in `nodes`."""
    return {
        Frontend("0.0.0.0", port["nodePort"], "TCP"): Rule(
            f"{service['metadata']['namespace']}/{service['metadata']['name']}",
            tuple(Backend(node, port["nodePort"]) for node in nodes),
        )
        for service in services
        for port in service["spec"].get("ports") or ()
        if port.get("nodePort") and port.get("protocol", "TCP") == "TCP"
    }


def to_load_balancers(services: Iterable[Any]) -> Rules:
    """Return forwarding rules for load balancers that have loopback addresses.

    A non-root user cannot bind any other load balancer address.
    """
    return {
        Frontend(entry["ip"], port["port"], "TCP"): Rule(
            f"{service['metadata']['namespace']}/{service['metadata']['name']}",
            (Backend(entry["ip"], port["port"]),),
        )
        for service in services
        for entry in ((service.get("status") or {}).get("loadBalancer") or {}).get("ingress") or ()
        for port in service["spec"].get("ports") or ()
        if entry.get("ip", "").startswith("127.") and port.get("protocol", "TCP") == "TCP"
    }


def to_registry(port: int) -> Rules:
    rule = Rule("registry", (Backend(LOCALHOST, port),))
    return {Frontend(LOCALHOST, port, "TCP"): rule} if port else {}


def node_addresses(nodes: Iterable[Any]) -> dict[str, str]:
    """Return the IPv4 address of each real node, by name."""
    return {
        node["metadata"]["name"]: each["address"]
        for node in nodes
        for each in (node.get("status") or {}).get("addresses") or ()
        if each["type"] == "InternalIP"
        and ":" not in each["address"]
        and "raykube.dev/fleet" not in (node["metadata"].get("labels") or {})
    }


def take(address: str) -> socket.socket | None:
    """Bind an address without listening, so that other clusters see that it is in use.

    Returns None if the address cannot be bound yet, because connections of an earlier cluster stay
    in TIME_WAIT for a minute.
    """
    host, _, port = address.rpartition(":")
    taken = socket.socket()
    try:
        taken.bind((host, int(port)))
    except OSError as error:
        taken.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return None
    return taken


def _first_server(cluster: ClusterSpec) -> str:
    """Return the URL of the cluster's first API server."""
    return f"https://{api_address(cluster.network)}:{cluster.api_port}"


async def run(folder: Path) -> None:
    """Forward connections until the cluster's namespaces are gone."""
    found = namespaces.recorded(folder)
    if found is None:
        return
    seams = replace(system_seams(), network=InsideNetwork(found))
    config = ClientConfig.from_kubeconfig(str(folder / "kubeconfig"))
    cluster = spec_file.read(folder)
    servers = {*config.servers, _first_server(cluster)}
    taken: socket.socket | None = None
    proxy, client = UserspaceProxy(seams), Client(config, seams, "raykube-doorway")
    informers = [Informer(client, "services"), Informer(client, "nodes")]
    for informer in informers:
        informer.start()
    failed: set[Frontend] = set()
    while found.is_alive():
        taken = taken or take(cluster.ray_address)
        services, nodes = (informer.list() for informer in informers)
        addresses = node_addresses(nodes)
        rules = to_node_ports(services, [*addresses.values()]) | to_load_balancers(services)
        # Ports that the user asked for win a conflict, and are bound first.
        own = published_ports.rules(cluster.port_mappings, addresses)
        own |= to_registry(cluster.local_registry)
        rules = own | rules | own | to_servers(servers)
        refused = await proxy.apply(rules)
        for frontend in set(refused) - failed:
            log.warning("%s:%d: %s", frontend.host, frontend.port, refused[frontend])
        failed = set(refused)
        await asyncio.sleep(_LOOK_S)


if __name__ == "__main__":
    cluster = Path(sys.argv[1])
    log_to_file(str(cluster / "logs" / "doorway.log"))
    others = [Process(int(pid), linux.start_ticks(int(pid))) for pid in sys.argv[2:]]
    try:
        asyncio.run(run(cluster))
    except Exception:
        log.exception("the cluster is no longer reachable from this host: run `raykube start`")
    for other in others:
        if other.is_alive():
            os.kill(other.pid, signal.SIGTERM)
