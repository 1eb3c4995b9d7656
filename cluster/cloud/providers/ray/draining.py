"""Drains the nodes of a host for which Ray has a notice, such as a spot host's preemption."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Iterable, Sequence

from actors.placement import Machine
from cluster.client import pods
from cluster.cloud.interface import CloudContext, Object
from cluster.cloud.providers.ray.controller import MachinesController
from cluster.controllers.framework import Watch
from cluster.machinery import meta
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

CORDONED_FOR = "raykube.dev/cordoned-for"
"""Annotates a node that this controller has cordoned, with the Ray node ID of its host."""
LAST_S = 15.0
"""This long before the deadline, budgets no longer count, because the pod is lost in any case."""
_MARGIN_S = 2.0


def grace_period_s(pod: Object, left_s: float) -> int:
    """Shorten a pod's grace period, so that the kubelet confirms its exit before the deadline."""
    own_s = pod["spec"].get("terminationGracePeriodSeconds", 30)
    return int(min(own_s, max(1.0, left_s - _MARGIN_S)))


class DrainNotices:
    """Separates the hosts that are leaving from those on which Ray may only be restarting.

    `ray start --block` announces SIGTERM as a preemption with `restart_notice_s` of notice, also
    when its container or service restarts. Ray does not publish the reason for a drain, so only a
    longer notice or a spot host's label shows that the host will not return.
    """

    def __init__(self) -> None:
        self._leaving_ids: set[str] = set()

    def observe(self, host: Machine, left_s: float, restart_notice_s: float) -> None:
        # The result is remembered, because every notice is short just before its deadline.
        if host.is_spot or left_s > restart_notice_s + _MARGIN_S:
            self._leaving_ids.add(host.node_id)

    def forget_except(self, draining_ids: Iterable[str]) -> None:
        self._leaving_ids.intersection_update(draining_ids)

    def requires_eviction(self, host: Machine, pod: Object) -> bool:
        if not pods.must_be_evicted(pod):
            return False
        if host.node_id in self._leaving_ids:
            return True
        # Nothing would recreate a bare pod, whereas a returning kubelet restarts its containers.
        # If the host does not return, the pod is deleted with its Node.
        is_bare = meta.controller_of(pod) is None
        can_restart = pod["spec"].get("restartPolicy") != "Never"
        return not (is_bare and can_restart)


class HostDrains(MachinesController):
    name = "host-drains"
    look_s = 2.0

    def __init__(self, context: CloudContext) -> None:
        super().__init__(context)
        self._nodes = self.informers.of("nodes")
        self._notices = DrainNotices()

    def watches(self) -> Sequence[Watch]:
        return [Watch("nodes", lambda _node: ())]

    async def look(self) -> None:
        survey = await self._hosts.survey()
        deadlines = survey.deadlines
        nodes = [node for node in self._nodes.list() if deadlines or _cordoned_for(node)]
        self._notices.forget_except(deadlines)
        draining: dict[str, Machine] = {}
        # All nodes are cordoned first, so that no replacement pod lands on another of them.
        for node in nodes:
            if (host := self._instances.among(node, survey.live)) is None:
                continue
            if host.node_id in deadlines:
                draining[meta.name(node)] = host
                left_s = deadlines[host.node_id] - self.clock.wall()
                self._notices.observe(host, left_s, survey.restart_notice_s)
                if not node["spec"].get("unschedulable"):
                    log.info("cordoning node %s: Ray is draining %s", meta.name(node), host.address)
                    await self._set_cordon(node, host.node_id)
                    self.events.event(node, "Warning", "HostDraining", "Ray is draining the host")
            elif _cordoned_for(node) not in ("", host.node_id):
                log.info("uncordoning node %s: Ray has restarted on its host", meta.name(node))
                await self._set_cordon(node, None)
        for name, host in draining.items():
            listed = await self.client.list("pods", field_selector=f"spec.nodeName={name}")
            for pod in listed["items"]:
                is_terminating = bool(pod["metadata"].get("deletionTimestamp"))
                if not is_terminating and self._notices.requires_eviction(host, pod):
                    await self._evict(pod, deadlines[host.node_id] - self.clock.wall())

    async def _set_cordon(self, node: Object, node_id: str | None) -> None:
        metadata = {"annotations": {CORDONED_FOR: node_id}}
        patch = {"metadata": metadata, "spec": {"unschedulable": node_id is not None}}
        await self.client.patch("nodes", meta.name(node), patch)

    async def _evict(self, pod: Object, left_s: float) -> None:
        name, namespace, uid = meta.name(pod), meta.namespace(pod), pod["metadata"]["uid"]
        grace_s = grace_period_s(pod, left_s)
        try:
            options = {"gracePeriodSeconds": grace_s, "preconditions": {"uid": uid}}
            await pods.evict(self.client, name, namespace, options)
            log.info("evicted pod %s: its host drains in %.0f s", meta.key(pod), left_s)
        except ApiError as refusal:
            if refusal.code not in (404, 409):
                self.events.event(pod, "Warning", "FailedEviction", f"the host drains: {refusal}")
            if left_s <= LAST_S:
                log.info("deleting pod %s: its host drains in %.0f s", meta.key(pod), left_s)
                with contextlib.suppress(ApiError):  # One pod must not hold up the others.
                    await self.client.delete(
                        "pods", name, namespace, grace_period_s=grace_s, uid=uid
                    )


def _cordoned_for(node: Object) -> str:
    return str((node["metadata"].get("annotations") or {}).get(CORDONED_FOR, ""))
