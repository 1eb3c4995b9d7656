"""Adds nodes for unschedulable pods, and removes idle nodes so that Ray can stop their hosts.

Each added node is an actor on a host that had no node. If no such host has enough resources, a new
host is requested from Ray's autoscaler. Events use the same reasons as the Kubernetes cluster
autoscaler.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence

from actors.errors import HostUnavailable
from actors.placement import Machine
from cluster.cloud.interface import CloudContext, Object
from cluster.cloud.providers.ray import scaling
from cluster.cloud.providers.ray.controller import MachinesController
from cluster.cloud.providers.ray.scaling import START_S
from cluster.controllers.framework import Watch
from cluster.controllers.nodes.node_lifecycle import index_by_node
from cluster.controllers.storage.volume_protection import CLAIMS, VOLUMES, claims_of
from cluster.lifecycle.hosts import host_cleanup
from cluster.lifecycle.nodes.joined_hosts import add_node
from cluster.machinery import meta
from cluster.machinery.node_matching import TO_BE_DELETED
from cluster.machinery.status import ApiError

ADDED = "raykube.dev/added"
"""The label of nodes that the autoscaler added and may remove."""


class RayAutoscaler(MachinesController):
    """Adds and removes nodes. For `config["cloud_config"]`, see `scaling.settings`."""

    name = "cluster-autoscaler"
    look_s = 5.0

    def __init__(self, context: CloudContext) -> None:
        from actors.hosts.ray_reservations import Demand

        super().__init__(context)
        self._idle_s = scaling.settings(context.config["cloud_config"])
        self._pods = self.informers.indexed("pods", "node", index_by_node)
        self._nodes = self.informers.of("nodes")
        self._busy_s: dict[str, float] = {}
        """When each added node last had pods, or was first found to be missing."""
        self._demand = Demand()

    def watches(self) -> Sequence[Watch]:
        return [Watch(kind, lambda _obj: ()) for kind in ("pods", "nodes", CLAIMS, VOLUMES)]

    async def background(self) -> None:
        await super().background()
        try:
            await asyncio.Event().wait()
        finally:  # This manager no longer leads, but its process may go on.
            with contextlib.suppress(HostUnavailable):
                await self._demand.set([], [])

    async def look(self) -> None:
        from actors.hosts import ray as ray_host

        picture = await ray_host.ask_supervisor(self._growth.spec.name, {"verb": "picture"})
        actors = [name for name, entry in picture.items() if entry["kind"] == "node"]
        added = [node for node in self._nodes.list() if ADDED in _labels(node)]
        for node in added:
            if meta.name(node) not in actors:  # It was removed when the cluster stopped.
                await self._forget(meta.name(node))
            elif self._is_over(node):
                await self._remove(node)
        waiting = scaling.waiting(self._pods.list())
        new = [node for node in added if scaling.is_new(node, self.clock.wall())]
        if not waiting or len(actors) >= self._growth.spec.max_nodes:
            await self._demand.set([], [])
        elif not new and not await self._is_missing_one(actors):
            await self._grow(waiting, actors)

    async def _is_missing_one(self, actors: Sequence[str]) -> bool:
        """Return whether any node that the autoscaler added is still waiting to register.

        Nodes that have not registered within `START_S` seconds are removed and no longer counted.
        """
        missing = [name for name in actors if self._is_added(name) and not self._nodes.get(name)]
        now_s = self.clock.now()
        late = [name for name in missing if now_s - self._busy_s.setdefault(name, now_s) > START_S]
        for name in late:
            await self._end(name)
        return len(missing) > len(late)

    def _is_added(self, actor: str) -> bool:
        return int(actor.rpartition("-")[2]) >= self._growth.spec.nodes

    async def _grow(self, waiting: Sequence[Object], actors: Sequence[str]) -> None:
        live, nodes = await self._instances.live(), self._nodes.list()
        used = [found for node in nodes if (found := self._instances.among(node, live))]
        room = await self._demand.available() if self._growth.spec.share_resources else {}
        for machine in scaling.free_machines(live, used):
            free = room.get(machine.node_id)
            helped = [pod for pod in waiting if self._helps(machine, free, pod)]
            if helped:
                names = [*actors, *map(meta.name, nodes)]
                name = await add_node(self._growth, machine, names, {ADDED: "true"})
                self._tell(helped, f"{name} on {machine.host or machine.address}")
                await self._demand.set([], [])  # Its groups may hold what the pods need there.
                return
        pods = [pod for pod in waiting if self._could_help(pod)]
        shapes = scaling.demand(pods, self._growth.spec.max_nodes - len(actors))
        await self._demand.set(shapes, [machine.node_id for machine in live])

    def _helps(self, machine: Machine, free: Mapping[str, float] | None, pod: Object) -> bool:
        """Return whether the pod could run on a new node on this host.

        For `free`, see `scaling.fits`.
        """
        room = scaling.fits(machine, scaling.bundle(pod), free)
        return room and scaling.helps(machine.labels, pod, self._volumes_of(pod))

    def _could_help(self, pod: Object) -> bool:
        """Whether the pod could run on a new Ray host."""
        return scaling.helps(scaling.label_selector(pod), pod, self._volumes_of(pod))

    def _volumes_of(self, pod: Object) -> list[Object]:
        claims = filter(None, map(self.informers.of(CLAIMS).get, claims_of(pod)))
        names = [claim["spec"].get("volumeName") or "" for claim in claims]
        return [found for name in names if (found := self.informers.of(VOLUMES).get(name))]

    def _tell(self, pods: Sequence[Object], where: str) -> None:
        for pod in pods:
            text = f"pod triggered scale-up: {where}"
            self.events.event(pod, "Normal", "TriggeredScaleUp", text)

    def _is_over(self, node: Object) -> bool:
        name, now_s = meta.name(node), self.clock.now()
        is_new = scaling.is_new(node, self.clock.wall())
        if is_new or not scaling.is_idle(self._pods.by_index("node", name)):
            self._busy_s[name] = now_s
        return now_s - self._busy_s.setdefault(name, now_s) > self._idle_s

    async def _remove(self, node: Object) -> None:
        """Cordon and remove a node, unless a pod was scheduled to it in the meantime."""
        from actors.hosts import ray_reservations

        name = meta.name(node)
        await self._close(node)
        found = await self.client.list("pods", field_selector=f"spec.nodeName={name}")
        if not scaling.is_idle(found["items"]):
            await self._open(name)
            return
        machine = self._instances.among(node, await self._instances.live())
        reference = {"kind": "Node", "apiVersion": "v1", "name": name}
        self.events.event(reference, "Normal", "ScaleDown", "node removed by cluster autoscaler")
        await self._end(name)
        if machine is not None:
            folder = self._growth.spec.folder
            await asyncio.to_thread(host_cleanup.remove_from, machine, folder, [name])
        await asyncio.to_thread(ray_reservations.release_all, self._growth.spec.name, name)
        await self._forget(name)

    async def _end(self, name: str) -> None:
        """Remove a node's actor."""
        from actors.hosts import ray as ray_host

        self._busy_s.pop(name, None)
        request = {"verb": "remove", "name": name}
        await ray_host.ask_supervisor(self._growth.spec.name, request)

    async def _close(self, node: Object) -> None:
        taints = (node.get("spec") or {}).get("taints") or []
        others = [taint for taint in taints if taint["key"] != TO_BE_DELETED]
        mark = {"key": TO_BE_DELETED, "effect": "NoSchedule"}
        await self._write_taints(meta.name(node), [*others, mark])

    async def _open(self, name: str) -> None:
        node = await self.client.get("nodes", name)
        taints = (node.get("spec") or {}).get("taints") or []
        left = [taint for taint in taints if taint["key"] != TO_BE_DELETED]
        await self._write_taints(name, left)
        self._busy_s[name] = self.clock.now()

    async def _write_taints(self, name: str, taints: list[Object]) -> None:
        await self.client.patch("nodes", name, {"spec": {"taints": taints}})

    async def _forget(self, name: str) -> None:
        self._busy_s.pop(name, None)
        try:
            await self.client.delete("nodes", name)
        except ApiError as error:
            if error.code != 404:
                raise


def _labels(node: Object) -> dict[str, str]:
    return node["metadata"].get("labels") or {}
