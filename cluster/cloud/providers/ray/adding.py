"""Starts a new Kubernetes node on a Ray host that does not run one yet."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Mapping

from actors import added
from actors.placement import Machine
from cluster.cloud.providers.ray import scaling
from cluster.compose import Growth

log = logging.getLogger(__name__)


async def add_node(
    growth: Growth, machine: Machine, taken: Iterable[str], labels: Mapping[str, str]
) -> str:
    """Start a node with a name that is not in `taken` and return that name. Raises ActorError."""
    from actors.hosts import ray as ray_host

    index = scaling.next_index(name for name in taken if name.startswith("node-"))
    own = (growth.spec.folder, machine.address, growth.usual_ports(index, machine))
    ports = await asyncio.to_thread(ray_host.ask, machine, "actors.ports:reserve", *own)
    spec = await asyncio.to_thread(growth.node, index, machine, labels, ports)
    request = {"verb": "add", "actor": added.to_dict(spec)}
    await ray_host.ask_supervisor(growth.spec.name, request)
    log.info("adding node %s on %s", spec.name, machine.address)
    return spec.name
