"""Starts a new Kubernetes node on a Ray host that does not run one yet."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from dataclasses import replace

from actors.control import messages
from actors.errors import ActorError
from actors.placement import Machine
from actors.seams import Hosts
from cluster.compose import Growth
from cluster.lifecycle.hosts import host_cleanup
from cluster.rootless import capabilities


async def add_node(
    hosts: Hosts, growth: Growth, machine: Machine, taken: Iterable[str], labels: Mapping[str, str]
) -> str:
    """Start a node with a name that is not in `taken` and return that name. Raises ActorError."""
    cluster = growth.spec
    is_foreign = (f"{host_cleanup.__name__}:is_foreign", cluster.folder)
    if await hosts.ask(machine, *is_foreign):
        raise ActorError(f"{cluster.folder} on the host is not a cluster's directory: move it")
    asked = (f"{capabilities.__name__}:probe", cluster.folder, cluster.proxy_mode)
    host = await hosts.ask(machine, *asked, cluster.pod_network)
    if cause := capabilities.why_not(host, cluster.pod_network):
        raise ActorError(f"the host does not support --pod-network {cluster.pod_network}: {cause}")
    reports = {machine.address: capabilities.report(host, cluster)}
    growth = replace(growth, spec=replace(cluster, host_limitations=reports))
    index = next_index(name for name in taken if name.startswith("node-"))
    own = (growth.spec.folder, machine.address, growth.usual_ports(index, machine))
    ports = await hosts.ask(machine, "actors.ports:reserve", *own)
    spec = await asyncio.to_thread(growth.node, index, machine, labels, ports)
    await hosts.ask_supervisor(growth.spec.name, messages.Add(spec))
    return spec.name


def next_index(taken: Iterable[str]) -> int:
    """Return the lowest N for which the name `node-N` is free."""
    names = set(taken)
    return next(index for index in range(len(names) + 1) if f"node-{index}" not in names)
