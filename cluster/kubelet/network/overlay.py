"""The VXLAN overlay that connects pods on different hosts.

A host has one VXLAN link per cluster. Its peers are derived from the pod CIDR and host address in
each Node object. A peer's MAC address is computed from its host address.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, Informer
from cluster.engine.sandboxes.pod_networks import PREFIX, gateway, gateways
from cluster.machinery import ip_families
from cluster.netfilter import interfaces
from cluster.netfilter.rtnetlink import Netlink, Route

log = logging.getLogger(__name__)

OVERHEAD_BYTES = 50
"""The encapsulation overhead per packet (RFC 7348, section 5)."""
PORT = 4789
RELAYED_LINK, RELAY = ("127.0.0.1", PORT), ("127.255.255.255", 4791)
"""Where a node in its own namespaces receives and sends packets: see `cluster.rootless.tunnel`.

The relay has loopback's broadcast address, because the kernel passes a packet for any other local
address directly to a VXLAN link, or drops the packet.
"""
_SIMULATED = "raykube.dev/fleet"
_RETRY_S = 5.0


def far_ends(nodes: Iterable[dict[str, Any]], machine: str) -> dict[str, str]:
    """Map each pod CIDR on another host to that host's address."""
    found: dict[str, str] = {}
    for node in nodes:
        spec = node.get("spec") or {}
        ranges = spec.get("podCIDRs") or filter(None, [spec.get("podCIDR")])
        addresses = (node.get("status") or {}).get("addresses") or ()
        own = next((each["address"] for each in addresses if each["type"] == "InternalIP"), "")
        if own and own != machine:
            found |= dict.fromkeys(ranges, own)
    return found


def hardware_address(machine: str) -> bytes:
    """Return the locally administered MAC address of a host's overlay link."""
    return b"\x0a\x58" + socket.inet_aton(machine)


@dataclass(frozen=True, kw_only=True)
class OverlaySettings:
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    machine: str
    """The host's address."""
    pod_cidr: str
    """The node's pod CIDRs, one per IP family."""
    number: int
    """Distinguishes the overlays of clusters that share hosts."""
    relayed: bool = False
    """Whether the node has its own namespaces. `machine` is then the node's address."""


class Overlay:
    """The component of a node's actor that maintains the overlay's routes."""

    address = None

    def __init__(self) -> None:
        self._tasks: Tasks | None = None
        self._changed = asyncio.Event()
        self._known: dict[str, str] = {}
        self._problem = "waiting for the API server"

    async def start(self, seams: Seams, config: Config) -> None:
        """Start the component. Raises OSError if the host cannot create a VXLAN link."""
        settings = read(OverlaySettings, config)
        self._seams, self._machine = seams, settings.machine
        self._gateways = gateways(settings.pod_cidr)
        self._name = link_name(settings.number)
        self._relayed = settings.relayed
        make_link(self._name, settings.number, self._machine, relayed=self._relayed)
        self._client = Client(ClientConfig.from_dict(settings.client), seams, "raykube-overlay")
        self._nodes = Informer(self._client, "nodes", label_selector=f"!{_SIMULATED}")
        self._nodes.subscribe(lambda *_: self._changed.set())
        self._nodes.start()
        self._tasks = Tasks(seams.clock)
        self._tasks.keep("overlay", self._run)

    async def _run(self) -> None:
        await self._nodes.synced()
        while True:
            self._changed.clear()
            wanted = far_ends(self._nodes.list(), self._machine)
            try:
                self._apply(wanted)
                self._problem = ""
            except OSError as error:
                self._problem = f"routes to other hosts: {error}"
                log.warning(self._problem)
                await self._seams.clock.sleep(_RETRY_S)
                continue
            await self._changed.wait()

    def _apply(self, wanted: dict[str, str]) -> None:
        if wanted != self._known:
            lead(self._name, self._gateways, self._known, wanted, relayed=self._relayed)
            self._known = wanted

    async def stop(self) -> None:
        """Stop the component. The routes are kept, because pods outlive their node's actor."""
        if self._tasks is not None:
            await self._tasks.stop()
            await self._nodes.stop()
            await self._client.close()

    async def health(self) -> Health:
        return Health(
            not self._problem, self._problem, {"machines": len(set(self._known.values()))}
        )


def lead(
    link: str,
    gateways: Sequence[str],
    known: Mapping[str, str],
    wanted: Mapping[str, str],
    *,
    relayed: bool = False,
) -> None:
    """Update the overlay's routes and peers from `known` to `wanted`. Raises OSError.

    `gateways` are the node's own addresses. On the overlay, a host is reached through the first
    address of its pod CIDR.
    """
    with Netlink() as own:
        index = own.index(link)
        for pods in known.keys() - wanted.keys():
            own.remove_route(_route(pods, index, gateways))
        for pods, machine in wanted.items():
            hardware = hardware_address(machine)
            own.add_vxlan_peer(hardware, RELAY if relayed else (machine, PORT), index)
            own.add_neighbour(gateway(pods), hardware, index)
            own.add_route(_route(pods, index, gateways))


def _route(pods: str, index: int, gateways: Sequence[str]) -> Route:
    source = ip_families.first(gateways, ip_families.of(pods))
    return Route(pods, index=index, gateway=gateway(pods), source=source, on_link=True)


def link_name(number: int) -> str:
    return f"{PREFIX}over{number}"


def make_link(name: str, number: int, machine: str, *, relayed: bool = False) -> None:
    """Create the VXLAN link, which the nodes of a host share. Raises OSError."""
    with Netlink() as own:
        try:
            own.add_overlay(name, number, PORT, RELAYED_LINK[0] if relayed else machine)
        except FileExistsError:
            return
        index = own.index(name)
        own.set_hardware_address(index, hardware_address(machine))
        if relayed:  # No network card computes the checksums of packets that go to a process.
            interfaces.disable_checksum_offload(name)
        own.set_up(index)
