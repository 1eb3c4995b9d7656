"""Evicts pods that do not tolerate a NoExecute taint on their node, or whose toleration expired."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence

from cluster.client.pods import patch_status
from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.nodes import taints
from cluster.controllers.nodes.node_lifecycle import index_by_node
from cluster.controllers.removal import remove
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)


class TaintEvictionController(Controller):
    """Evicts pods from nodes with NoExecute taints.

    If `config["eviction_toleration_s"]` is set, it limits how long pods tolerate a dead node.
    """

    name = "taint-eviction"
    account = "node-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._limit_s: float | None = context.config["eviction_toleration_s"]
        self._pods = self.informers.indexed("pods", "node", index_by_node)
        self._first_seen_s: dict[str, float] = {}
        """By pod: when a taint without `timeAdded` was first observed."""

    def watches(self) -> Sequence[Watch]:
        return [Watch("nodes", self._keys_of_node), Watch("pods", self._keys_of_pod)]

    def _keys_of_node(self, node: Object) -> Iterable[str]:
        if not _evicts(node):
            return ()
        return [meta.key(p) for p in self._pods.by_index("node", node["metadata"]["name"])]

    def _keys_of_pod(self, pod: Object) -> Iterable[str]:
        node = self.informers.of("nodes").get(pods.node_name(pod)) or {}
        return [meta.key(pod)] if _evicts(node) else ()

    async def reconcile(self, key: str) -> Result | None:
        pod = self._pods.get(key)
        due_s = None if pod is None else self._due_s(key, pod)
        if pod is None or due_s is None:
            self._first_seen_s.pop(key, None)
            return None
        now_s = self.clock.wall()
        if due_s > now_s:
            log.debug("not evicting pod %s for %.0f s: it tolerates the taint", key, due_s - now_s)
            return Result(due_s - now_s)
        if await self._is_due(pod, self._first_seen_s[key]):
            await evict(self, pod, "TaintManagerEviction", "Taint manager")
        return None

    def _due_s(self, key: str, pod: Object) -> float | None:
        # A pod that is already terminating gets the condition too, which a Job's policy may match.
        reason = (meta.condition(pod, "DisruptionTarget") or {}).get("reason")
        if pods.is_deleting(pod) and reason == "DeletionByTaintManager":
            return None
        node = self.informers.of("nodes").get(pods.node_name(pod)) or {}
        present = (node.get("spec") or {}).get("taints") or []
        seen_s = self._first_seen_s.setdefault(key, self.clock.wall())
        return taints.evict_at_s(pod, present, seen_s, self._limit_s)

    async def _is_due(self, pod: Object, seen_s: float) -> bool:
        """Check with the API server that an eviction is due, in case the cache missed a node's
        recovery.
        """
        node = await self.informers.ask("nodes", pods.node_name(pod)) or {}
        present = (node.get("spec") or {}).get("taints") or []
        due_s = taints.evict_at_s(pod, present, seen_s, self._limit_s)
        return due_s is not None and due_s <= self.clock.wall()


def _evicts(node: Object) -> bool:
    present = (node.get("spec") or {}).get("taints") or ()
    return any(taint["effect"] == "NoExecute" for taint in present)


async def evict(controller: Controller, pod: Object, event: str, manager: str) -> None:
    """Delete a pod because of a taint. `manager` is the controller name for the pod's condition."""
    text = f"Marking for deletion Pod {meta.key(pod)}"
    controller.events.event(pod, "Normal", event, text)
    reason = f"DeletionBy{manager.title().replace(' ', '')}"
    text = f"{manager}: deleting due to NoExecute taint"
    try:
        await mark_disrupted(controller.context, pod, reason, text)
        await remove(controller.client, "pods", pod, f"{text}, on node {pods.node_name(pod)}")
    except ApiError as error:
        if error.code not in (404, 409):
            raise


async def mark_disrupted(context: Context, pod: Object, reason: str, message: str) -> None:
    """Add the DisruptionTarget condition to a pod that is about to be deleted."""
    condition = disruption_condition(pod, reason, message, context.seams.clock.wall())
    await patch_status(context.client, pod, {"conditions": [condition]})


def disruption_condition(pod: Object, reason: str, message: str, now_s: float) -> Object:
    return {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": reason,
        "message": message,
        "lastTransitionTime": meta.format_time(now_s),
        **meta.observed_generation(pod),
    }
