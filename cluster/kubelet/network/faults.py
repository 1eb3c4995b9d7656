"""Links of a node's pods that are cut, slow, lossy, narrow or out of order for a while.

The kernel holds their packets for a verdict of this process (NFQUEUE), and lets them pass if it has
died. Packets are seen where they have the pods' own addresses, also on their way through a Service.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Iterable, Mapping
from ipaddress import ip_address, ip_network
from typing import Any

from actors.errors import ActorError
from actors.injection import Fault
from actors.seams import Randomness
from cluster.kubelet.network import node_network, packet_rules
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.kubelet.network.packet_rules import PacketRule
from cluster.kubelet.network.pod_networks import gateways
from cluster.machinery import ip_families
from cluster.netfilter import command, families, iptables, packet_queue
from cluster.netfilter.families import Family
from cluster.netfilter.iptables import Hook
from cluster.netfilter.objects import Objects
from cluster.netfilter.packet_queue import PacketQueue

AT_ONCE = 100
"""Packets in one turn of the loop, which is the kubelet's."""
NEEDED = "faults of pods' links need iptables, and a kernel with its target NFQUEUE"


class PodLinkFaults:
    """Of the node with this folder."""

    def __init__(self, data_dir: str, randomness: Randomness) -> None:
        self._data_dir, self._randomness = data_dir, randomness
        self._rules: list[PacketRule] = []
        self._shaper: Shaper | None = None

    def faults(self) -> dict[str, Fault]:
        return {"pod-links": Fault(lambda injection: self.begin(injection.settings))}

    def begin(self, settings: Mapping[str, Any]) -> Callable[[], None]:
        """Settings: what `PacketRule` has, with addresses as texts. Raises ActorError."""
        node = _network_of(self._data_dir, settings["pods"])
        addresses = {name: _packed(settings.get(name, ())) for name in ("pods", "peers")}
        self._rules.append(rule := PacketRule(**{**settings, **addresses}))
        try:
            self._apply(node)
        except OSError as error:
            self._end(node, rule)
            raise ActorError(f"{NEEDED}: {error}") from error
        return lambda: self._end(node, rule)

    def _apply(self, node: NodeNetwork) -> None:
        self._shaper = self._shaper or Shaper(node.number, self._rules, self._randomness)
        pods = sorted({str(ip_address(pod)) for rule in self._rules for pod in rule.pods})
        for family in families.each(node.pod_cidr):
            _divert(node, ip_families.among(pods, family.name), family)

    def _end(self, node: NodeNetwork, rule: PacketRule) -> None:
        self._rules.remove(rule)
        if self._shaper is not None:
            self._shaper.release_all()
        if not self._rules:
            node_network.forget_faults(node)
        if not self._rules and self._shaper is not None:
            self._shaper.close()
            self._shaper = None


class Shaper:
    """Gives each packet of a queue its verdict, at its time."""

    def __init__(self, number: int, rules: Iterable[PacketRule], randomness: Randomness) -> None:
        self._queue, self._rules, self._randomness = PacketQueue(number), rules, randomness
        self._held: list[tuple[float, int]] = []
        self._timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._queue.fileno(), self._take, AT_ONCE)

    def _take(self, most: int) -> None:
        for packet in self._queue.packets(most):
            at_s = packet_rules.arrival_s(self._rules, packet, self._loop.time(), self._randomness)
            if at_s is None:
                self._queue.decide(packet.id, passes=False)
            else:
                heapq.heappush(self._held, (at_s, packet.id))
        self._release_due()

    def _release_due(self) -> None:
        self._release(self._loop.time())

    def release_all(self) -> None:
        self._release(float("inf"))

    def _release(self, until_s: float) -> None:
        while self._held and self._held[0][0] <= until_s:
            self._queue.decide(heapq.heappop(self._held)[1], passes=True)
        if self._timer is not None:
            self._timer.cancel()
        if self._held:
            self._timer = self._loop.call_at(self._held[0][0], self._release_due)

    def close(self) -> None:
        """After the last rule: what has come meanwhile passes."""
        self._loop.remove_reader(self._queue.fileno())
        self._take(packet_queue.MOST_PACKETS)
        self._queue.close()


def _network_of(data_dir: str, pods: Iterable[str]) -> NodeNetwork:
    """Raises ActorError unless these are addresses of its pods: the machine's are left alone."""
    if (node := node_network.recorded(data_dir)) is None:
        raise ActorError("pods of this node share its machine's network: they have no links")
    ranges = [ip_network(each) for each in ip_families.each(node.pod_cidr)]
    for pod in pods:
        if pod in gateways(node.pod_cidr) or not any(ip_address(pod) in each for each in ranges):
            raise ActorError(f"{pod} is no address of a pod in {node.pod_cidr}")
    return node


def _packed(addresses: Iterable[str]) -> frozenset[bytes]:
    return frozenset(ip_address(address).packed for address in addresses)


def _divert(node: NodeNetwork, pods: list[str], family: Family) -> None:
    """Packets of these pods come to the node's queue. A verdict ends a packet's way through one
    hook, so what pods send and what they get have different ones: it may be both."""
    own, queue = iptables.prefix(node.faults), packet_queue.target(node.number)
    chains = {
        f"mangle/{own}FROM": tuple(f"-s {pod} {queue}" for pod in pods),
        f"mangle/{own}TO": tuple(f"-d {pod} {queue}" for pod in pods),
    }
    ways = {"INPUT": "FROM", "FORWARD": "FROM", "POSTROUTING": "TO"}
    hooks = [Hook("mangle", chain, own + name) for chain, name in ways.items()]
    command.make_chains(node.faults, Objects(chains=chains), hooks, family)
