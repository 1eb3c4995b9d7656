"""Restores a node's part of the host's network, and reports the conflicts that it cannot repair.

The routing tables are read only after the kernel has announced a change, so the cost for an idle
node does not depend on the number of pods.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from ipaddress import ip_network
from typing import Literal, TypedDict

from actors.seams import Seams
from cluster.engine.sandboxes.pod_networks import PodNetworks, gateways, namespace_path
from cluster.kubelet.network import node_network, policy_routing, used_ranges
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.kubelet.network.overlay import CHECK_PERIOD_S
from cluster.kubelet.runtimes import power_loss
from cluster.netfilter import routing
from cluster.netfilter.routing import TableRoute

log = logging.getLogger(__name__)

REPAIR_SHOWN_S = 600.0
_LEAVE_ALONE = (
    "if this recurs, enable forwarding in /etc/sysctl.d, and make the network manager ignore "
    "the links lo and rk*"
)
Pods = Mapping[str, Sequence[str]]
"""The addresses of pods, by UID."""


class NetworkFinding(TypedDict):
    level: Literal["warning", "error"]
    message: str
    remedy: str


class NetworkReconciler:
    """`pods` is None if CNI plugins, and not the node, manage the links and routes of pods."""

    def __init__(
        self, seams: Seams, data_dir: str, node: NodeNetwork, pods: Callable[[], Pods] | None
    ) -> None:
        self._clock = seams.clock
        self._data_dir = data_dir
        self._node = node
        self._pods = pods
        self._conflicts: list[NetworkFinding] = []
        self._repaired_s: dict[str, float] = {}
        self._must_retry = False

    @property
    def findings(self) -> list[NetworkFinding]:
        """The current conflicts and the recent repairs, for `raykube status` and `doctor`."""
        since_s = self._clock.now() - REPAIR_SHOWN_S
        parts = sorted(part for part, time_s in self._repaired_s.items() if time_s > since_s)
        if not parts:
            return self._conflicts
        text = f"restored after a change by another program: {', '.join(parts)}"
        return [*self._conflicts, _warning(text, _LEAVE_ALONE)]

    async def run(self) -> None:
        known_servers = None
        with contextlib.closing(routing.Changes()) as changes:
            while True:
                servers = used_ranges.of_name_servers()
                if changes.take() or self._must_retry or servers != known_servers:
                    known_servers = servers
                    await self.reconcile()
                await self._clock.sleep(CHECK_PERIOD_S)

    async def reconcile(self) -> None:
        if node_network.recorded(self._data_dir) is None:
            return  # The node has been cleaned up, so nothing would undo a repair.
        self._must_retry = False
        try:
            # A namespace is held only once its routes exist. Pods are therefore listed first, so
            # that a pod that starts or restarts meanwhile does not look damaged.
            pods = await asyncio.to_thread(self._with_namespaces, self._current_pods())
            routes = await asyncio.to_thread(routing.routes)
            for part in await asyncio.to_thread(node_network.restore, self._node, routes):
                log.warning("restored %s after a change by another program", part)
                self._repaired_s[part] = self._clock.now()
            conflicts = await self._restore_pods(pods, routes)
            conflicts += await asyncio.to_thread(lambda: [*self._check_host(routes)])
        except OSError as error:
            self._must_retry = True
            text = f"failed to restore the node's network: {error}"
            conflicts = [_error(text, "`raykube stop`, then `raykube start`")]
        for conflict in conflicts:
            if conflict not in self._conflicts:
                log.warning("%s", conflict["message"])
        self._conflicts = conflicts

    def _current_pods(self) -> Pods:
        return self._pods() if self._pods is not None else {}

    def _with_namespaces(self, pods: Pods) -> Pods:
        """Select the pods with a namespace that no power cut is about to replace."""
        powered = [uid for uid in pods if not power_loss.is_marked(self._data_dir, uid)]
        return {uid: pods[uid] for uid in powered if namespace_path(self._data_dir, uid)}

    async def _restore_pods(self, pods: Pods, routes: Sequence[TableRoute]) -> list[NetworkFinding]:
        networks = PodNetworks(self._data_dir, gateways(self._node.pod_cidr), node_network.mtu())
        present = {(route.to, route.link) for route in routes if route.table == routing.MAIN}
        failures = []
        for uid, addresses in pods.items():
            link = networks.link(uid)
            if all((ip_network(address), link) in present for address in addresses):
                continue
            try:
                if not networks.should_have_link(uid):
                    continue
                # A power cut may have begun since the pods were listed.
                if power_loss.is_marked(self._data_dir, uid):
                    continue  # With a new link, the old namespace would send FINs to its peers.
                if self._current_pods().get(uid) != addresses:
                    continue  # The pod has stopped, and another pod may have its addresses.
                await networks.reconnect(uid, addresses)
                log.warning("restored the link and routes of pod %s at %s", uid, addresses[0])
                self._repaired_s["the links or routes of pods"] = self._clock.now()
            except OSError as error:
                if networks.path(uid):  # Otherwise the pod has stopped meanwhile.
                    self._must_retry = True
                    text = f"failed to reconnect the pod at {addresses[0]}: {error}"
                    failures.append(_warning(text, "delete that pod"))
        return failures

    def _check_host(self, routes: Sequence[TableRoute]) -> Iterator[NetworkFinding]:
        ranges = self._node.service_cidr
        if self._pods is not None:
            ranges = self._node.cluster_cidr
            for rule in policy_routing.protect(ranges, routes):
                text = f"routing rule {rule.priority} can divert pod traffic to table {rule.table}"
                remedy = "give that rule a higher number than the table `local` has in `ip rule`"
                yield _warning(text, remedy)
        uses = [*used_ranges.of_name_servers(), *used_ranges.of_foreign_routes(routes)]
        if conflict := used_ranges.describe_conflict(ranges, uses):
            yield _warning(conflict, used_ranges.MOVE_CLUSTER)
        for link in node_network.uplinks_without_forwarding(routes):
            text = f"forwarding is off for {link}, so pods get no responses through that link"
            yield _warning(text, f"sysctl -w net/ipv4/conf/{link}/forwarding=1")


def _warning(message: str, remedy: str) -> NetworkFinding:
    return NetworkFinding(level="warning", message=message, remedy=remedy)


def _error(message: str, remedy: str) -> NetworkFinding:
    return NetworkFinding(level="error", message=message, remedy=remedy)
