"""Adds nodes for unschedulable pods, and removes idle nodes so that Ray can stop their hosts.

Each added node is an actor on a host that had no node. If no such host has enough resources, a new
host is requested from Ray's autoscaler. Events use the same reasons as the Kubernetes cluster
autoscaler.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence

from actors.errors import ActorError, HostUnavailable
from actors.placement import Machine
from cluster.cloud.interface import CloudContext, Object
from cluster.cloud.providers.ray import scaling
from cluster.cloud.providers.ray.controller import MachinesController
from cluster.cloud.providers.ray.scaling import START_S
from cluster.compose import MAX_NODES
from cluster.controllers.framework import Watch
from cluster.controllers.nodes.node_lifecycle import index_by_node
from cluster.controllers.storage.volume_protection import CLAIMS, VOLUMES, claims_of
from cluster.engine.images import catalog
from cluster.lifecycle.hosts import host_cleanup
from cluster.machinery import meta
from cluster.machinery.node_matching import ADDED, HELD_FOR, TO_BE_DELETED
from cluster.machinery.status import ApiError


class RayAutoscaler(MachinesController):
    """Adds and removes nodes. For `config["cloud_config"]`, see `scaling.settings`."""

    name = "cluster-autoscaler"
    look_s = 5.0

    def __init__(self, context: CloudContext) -> None:
        from actors.hosts.ray_reservations import Demand

        super().__init__(context)
        self._is_elastic = self._growth.spec.is_elastic
        self._idle_s = scaling.settings(context.config["cloud_config"], is_elastic=self._is_elastic)
        self._pods = self.informers.indexed("pods", "node", index_by_node)
        self._nodes = self.informers.of("nodes")
        self._busy_s: dict[str, float] = {}
        """When each added node last had pods."""
        self._missing_s: dict[str, float] = {}
        """Since when each added node has had no Node object."""
        self._demand, self._backoff = Demand(), scaling.ScaleUpBackoff()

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

        picture = await self._actors()
        hosts = await asyncio.to_thread(ray_host.schedulable_machines)
        actors = {name: entry["host"] for name, entry in picture.items() if entry["kind"] == "node"}
        # `MachineNodes` keeps a node on these hosts.
        permanent = scaling.permanent_hosts(picture, hosts) if self._is_elastic else set()
        removable = {host.pin: host for host in hosts if host.pin not in permanent}
        for node in self._nodes.list():
            name = meta.name(node)
            if name not in actors and ADDED in _labels(node):  # The cluster has been stopped since.
                await self._forget(name)
            elif actors.get(name) in removable and (self._is_elastic or ADDED in _labels(node)):
                await self._remove_if_idle(node, removable[actors[name]])
        pins = {host.pin for host in hosts}
        serving = [name for name, pin in actors.items() if pin in pins]
        await self._remove_unregistered(serving if self._is_elastic else [*actors])
        room = (self._growth.spec.max_nodes or MAX_NODES) - len(serving)
        for name in self._backoff.new_nodes:
            if name not in serving or not self._is_starting(name):
                is_empty = name in serving and not scaling.held_for(
                    self._pods.by_index("node", name), ()
                )
                self._backoff.settled(name, self.clock.now(), is_empty=is_empty)
        waiting = self._backoff.due(scaling.waiting(self._pods.list()), self.clock.now())
        if not waiting or room <= 0:
            await self._demand.set([], [])
        elif not any(map(self._is_starting, serving)):
            free = scaling.free_machines(removable.values(), map(Machine.pinned, actors.values()))
            await self._grow(waiting, [*actors], free, room)

    async def _remove_unregistered(self, actors: Sequence[str]) -> None:
        """Remove the added nodes that have had no Node object for `START_S` seconds."""
        now_s = self.clock.now()
        missing = [name for name in actors if self._is_added(name) and not self._nodes.get(name)]
        self._missing_s = {name: self._missing_s.get(name, now_s) for name in missing}
        for name, since_s in self._missing_s.items():
            if now_s - since_s > START_S and not self._local_volumes(name):
                await self._remove_actor(name)

    def _is_starting(self, name: str) -> bool:
        if name in self._missing_s:
            return self.clock.now() - self._missing_s[name] < START_S
        node = self._nodes.get(name)
        return node is not None and self._is_added(name) and scaling.is_new(node, self.clock.wall())

    def _is_added(self, actor: str) -> bool:
        return actor not in self._growth.spec.node_names

    async def _grow(
        self, waiting: Sequence[Object], actors: Sequence[str], free: Sequence[Machine], room: int
    ) -> None:
        """Add up to `room` nodes on the free hosts, or else ask Ray's autoscaler for hosts."""
        available = await self._demand.available() if self._growth.spec.share_resources else {}
        added: list[str] = []
        for host in free:
            suitable = (p for p in waiting if scaling.helps(host.labels, p, self._volumes_of(p)))
            helped = scaling.pack(host, available.get(host.node_id), suitable)
            if not helped or len(added) == room:
                continue
            try:
                added.append(await self._add_node(host, [*actors, *added], {ADDED: "true"}))
            except (ActorError, ImportError, OSError, IndexError) as error:
                text = f"failed to start a node on {host.address}: {error}"
                self.events.event(helped[0], "Warning", "FailedScaleUp", text)
                continue
            self._tell(helped, f"{added[-1]} on {host.host or host.address}")
            self._backoff.added(added[-1], helped)
            keys = set(map(meta.key, helped))
            waiting = [pod for pod in waiting if meta.key(pod) not in keys]
        if added:
            await self._demand.set([], [])  # Its groups may hold what the pods need there.
            return
        shapes = scaling.demand(filter(self._could_help, waiting), room)
        await self._demand.set(shapes, [host.node_id for host in await self._instances.live()])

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

    async def _remove_if_idle(self, node: Object, host: Machine) -> None:
        name, now_s = meta.name(node), self.clock.now()
        reason = scaling.held_for(self._pods.by_index("node", name), self._local_volumes(name))
        if not reason:
            loaded = await self.client.find("configmaps", catalog.CONFIG_MAP, catalog.NAMESPACE)
            reason = scaling.held_for((), (), scaling.sole_images(node, self._nodes.list(), loaded))
        if reason != (node["metadata"].get("annotations") or {}).get(HELD_FOR):
            await self.client.patch(
                "nodes", name, {"metadata": {"annotations": {HELD_FOR: reason}}}
            )
        if reason or scaling.is_new(node, self.clock.wall()):
            self._busy_s[name] = now_s
        if now_s - self._busy_s.setdefault(name, now_s) > self._idle_s:
            await self._remove(node, host)

    async def _remove(self, node: Object, host: Machine) -> None:
        """Cordon and remove a node, unless a pod was scheduled to it in the meantime."""
        from actors.hosts import ray as ray_host
        from actors.hosts import ray_reservations

        name = meta.name(node)
        await self._close(node)
        found = await self.client.list("pods", field_selector=f"spec.nodeName={name}")
        if scaling.held_for(found["items"], self._local_volumes(name)):
            await self._open(name)
            return
        reference = {"kind": "Node", "apiVersion": "v1", "name": name}
        self.events.event(reference, "Normal", "ScaleDown", "node removed by cluster autoscaler")
        await self._remove_actor(name)
        is_shared = host.pin in scaling.permanent_hosts(await self._actors(), [host])
        cleanup = host_cleanup.end_pods if is_shared else host_cleanup.remove_nodes
        with contextlib.suppress(HostUnavailable):  # Ray may stop the host at once.
            await asyncio.to_thread(
                ray_host.ask,
                host,
                f"{cleanup.__module__}:{cleanup.__name__}",
                self._growth.spec.folder,
                [name],
            )
        await asyncio.to_thread(ray_reservations.release_all, self._growth.spec.name, name)
        await self._forget(name)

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
