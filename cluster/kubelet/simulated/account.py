"""Tracks the resources and addresses that a simulated node has given to pods.

This module performs no I/O.
"""

from __future__ import annotations

import heapq
import ipaddress
from collections.abc import Mapping

from cluster.kubelet.pods import admission
from cluster.kubelet.pods.admission import Refusal
from cluster.kubelet.simulated.metering import Meter
from cluster.machinery import host_ports
from cluster.machinery.host_ports import Port
from cluster.machinery.meta import Object

_FIRST_SLOT = 2


class Account:
    """The resources, host ports and IP addresses that one node has allocated to pods.

    A pod is admitted once and keeps its IP address until it is released.
    """

    def __init__(self, node: Object) -> None:
        self.cpu_s = 0.0
        """The total CPU time that the node's pods had used at the last measurement."""
        self.meters: dict[str, list[Meter]] = {}
        """The meters of the running containers, by pod UID."""
        self._held: dict[str, dict[str, int]] = {}
        self._used: dict[str, int] = {}
        self._ports: dict[str, tuple[Port, ...]] = {}
        self._slots: dict[str, int] = {}
        self._taken: set[int] = set()
        self._free: list[int] = []
        self._fresh = _FIRST_SLOT
        self.update(node)

    def update(self, node: Object) -> None:
        """Update the node's labels, taints, resources and pod CIDR."""
        status, spec = node.get("status") or {}, node.get("spec") or {}
        self._node = node
        self._capacity = admission.amounts(status.get("allocatable") or {})
        cidr = spec.get("podCIDR")
        self._network = ipaddress.ip_network(cidr) if cidr else None

    def __contains__(self, uid: str) -> bool:
        return uid in self._held

    def admit(self, pod: Object) -> Refusal | None:
        """Admit a pod and return None, or return (reason, message) if it cannot run here."""
        uid = pod["metadata"]["uid"]
        if uid in self._held:
            return None
        taken = (port for ports in self._ports.values() for port in ports)
        refusal = admission.refusal(pod, self._node, self._capacity, self._used, taken)
        if refusal is None:
            self.hold(pod)
        return refusal

    def hold(self, pod: Object) -> None:
        """Account for a pod that is already running, regardless of free resources."""
        amounts = admission.requests(pod) | {"pods": 1}
        uid = pod["metadata"]["uid"]
        self.give_back(uid)  # A repeated call must not count the pod twice.
        self._held[uid] = amounts
        self._add(amounts, 1)
        if ports := tuple(host_ports.of_pod(pod["spec"])):
            self._ports[uid] = ports

    def give_back(self, uid: str) -> None:
        """Free a finished pod's resources and host ports. The pod keeps its IP address."""
        self._add(self._held.pop(uid, {}), -1)
        self._ports.pop(uid, None)

    def _add(self, amounts: Mapping[str, int], sign: int) -> None:
        for name, amount in amounts.items():
            self._used[name] = self._used.get(name, 0) + sign * amount

    def address(self, uid: str) -> str:
        """Return a pod's IP address, allocating it if necessary, or "" if no address is free."""
        if uid not in self._slots:
            self._slots[uid] = self._next_slot()
            self._taken.add(self._slots[uid])
        slot = self._slots[uid]
        has = self._network is not None and slot < self._network.num_addresses - 1
        return str(self._network[slot]) if self._network is not None and has else ""

    def _next_slot(self) -> int:
        """Return the lowest free offset after the network and gateway addresses."""
        while True:
            slot = heapq.heappop(self._free) if self._free else self._fresh
            self._fresh = max(self._fresh, slot + 1)
            if slot not in self._taken:
                return slot

    def keep_address(self, uid: str, address: str) -> None:
        """Reserve the address that a pod already has."""
        if self._network is None or not address:
            return
        found = ipaddress.ip_address(address)
        if found in self._network:
            self._slots[uid] = int(found) - int(self._network.network_address)
            self._taken.add(self._slots[uid])

    def release(self, uid: str) -> None:
        """Free everything that a deleted pod held."""
        self.give_back(uid)
        self.meters.pop(uid, None)
        slot = self._slots.pop(uid, None)
        if slot is not None:
            self._taken.discard(slot)
            heapq.heappush(self._free, slot)
