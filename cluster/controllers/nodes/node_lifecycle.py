"""The node lifecycle controller, which marks nodes unreachable if they stop renewing their
Lease.
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.client.pods import patch_status
from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.nodes import taints
from cluster.controllers.nodes.node_zones import Evictions
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

LEASES = "leases.coordination.k8s.io"
LEASE_NAMESPACE = "kube-node-lease"
LOOK_AGAIN_S = 5.0  # For nodes that are not ready.
AWAY_S = 1.0
"""A slower response means that the API was unavailable, so nodes could not renew either."""
NEW_NODE_S = 300.0
"""Older nodes get no RegisteredNode event, so that a new leader does not write thousands."""
KUBELET_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


@dataclass
class _Sign:
    """A node's last heartbeat, and when it was first observed on the local clock."""

    value: tuple[str, str]
    seen_s: float
    is_ready: bool = False
    """Whether the node was Ready at its last reconciliation."""


class NodeLifecycleController(Controller):
    """Marks nodes that stop sending heartbeats as unreachable, and taints them.

    `config["node_grace_s"]` corresponds to upstream's --node-monitor-grace-period.
    """

    name = "node-lifecycle"
    account = "node-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._grace_s: float = context.config["node_grace_s"]
        self._signs: dict[str, _Sign] = {}
        self._asking_since_s: dict[str, float] = {}
        self._evictions = Evictions()
        self._pods = self.informers.indexed("pods", "node", index_by_node)
        self.informers.of(LEASES).subscribe(self._on_lease)
        self.informers.of("nodes").subscribe(self._on_node)

    def watches(self) -> Sequence[Watch]:
        # Leases have their own handler, but the controller must wait for their cache.
        return [Watch("nodes"), Watch(LEASES, lambda _lease: ()), Watch("pods", self._silent_node)]

    def _on_node(self, kind: str, old: Object | None, new: Object | None) -> None:
        if old is not None and new is None:
            name = meta.name(old)
            message = f"Node {name} event: Removing Node {name} from Controller"
            self.events.event(old, "Normal", "RemovingNode", message)
        elif old is None and new is not None:
            age_s = self.clock.wall() - meta.parse_time(new["metadata"]["creationTimestamp"])
            if age_s < NEW_NODE_S:
                name = meta.name(new)
                message = f"Node {name} event: Registered Node {name} in Controller"
                self.events.event(new, "Normal", "RegisteredNode", message)

    def _on_lease(self, kind: str, old: Object | None, new: Object | None) -> None:
        """Enqueue a Lease's node, unless it is enough to record the heartbeat.

        A Ready node is already queued for the end of its grace period.
        """
        metadata = (new or old or {})["metadata"]
        if metadata.get("namespace") != LEASE_NAMESPACE:
            return
        sign = self._signs.get(metadata["name"])
        if sign is None or not sign.is_ready:
            self.queue.add(metadata["name"])
        elif (renewed := _renew_time(new)) != sign.value[0]:
            sign.value, sign.seen_s = (renewed, sign.value[1]), self.clock.now()

    def _silent_node(self, pod: Object) -> Iterable[str]:
        """Yield a pod's node if that node is unreachable, so that the pod is marked unready."""
        for name in index_by_node(pod):
            node = self.informers.of("nodes").get(name)
            if node is not None and meta.condition_is(node, "Ready", "Unknown"):
                yield name

    async def reconcile(self, key: str) -> Result | None:
        node = self.informers.of("nodes").get(key)
        if node is None:
            self._signs.pop(key, None)
            self._asking_since_s.pop(key, None)
            return None
        lease = self.informers.of(LEASES).get(f"{LEASE_NAMESPACE}/{key}")
        silent_s = self._silent_s(node, lease)
        if silent_s > self._grace_s and not meta.condition_is(node, "Ready", "Unknown"):
            # Read from the API server: a stale cache would make every node look dead.
            since_s = self._asking_since_s.setdefault(key, self.clock.now())
            lease = await self.informers.ask(LEASES, f"{LEASE_NAMESPACE}/{key}")
            node = await self.informers.ask("nodes", key) or node
            silent_s = self._silent_s(node, lease)
            del self._asking_since_s[key]
            if self.clock.now() - since_s > AWAY_S:
                return Result(LOOK_AGAIN_S)
        self._asking_since_s.pop(key, None)
        if silent_s > self._grace_s:
            node = await self._mark_unknown(node)
        await self._write_taints_and_labels(node)
        if meta.condition_is(node, "Ready", "Unknown"):
            await self._mark_pods(node)
        left_s = self._grace_s - silent_s + 0.05
        self._signs[key].is_ready = is_ready = meta.condition_is(node, "Ready")
        if is_ready:
            # Most nodes will have renewed by then, and are checked together at a whole second.
            early_s = (self.clock.now() + left_s) % 1 if left_s > LOOK_AGAIN_S else 0.0
            return Result(max(0.0, left_s - early_s))
        return Result(min(left_s, LOOK_AGAIN_S) if left_s > 0 else LOOK_AGAIN_S)

    def _silent_s(self, node: Object, lease: Object | None) -> float:
        """Return the time since a node's last heartbeat, measured on the local clock.

        The node's own timestamps are only checked for changes, so clock skew has no effect.
        """
        name = node["metadata"]["name"]
        ready = meta.condition(node, "Ready") or {}
        unknown = ready.get("status") == "Unknown"
        heartbeat = "" if unknown else str(ready.get("lastHeartbeatTime") or "")
        sign = self._signs.get(name)
        previous = sign.value if sign else ("", "")
        value = (_renew_time(lease), heartbeat or previous[1])
        if sign is None or sign.value != value:
            sign = self._signs[name] = _Sign(value, self.clock.now())
        return self.clock.now() - sign.seen_s

    async def _mark_unknown(self, node: Object) -> Object:
        changed = copy.deepcopy(node)
        now_s = self.clock.wall()
        for type_ in KUBELET_CONDITIONS:
            meta.set_condition(changed, _unknown(meta.condition(changed, type_), type_), now_s)
        if changed == node:
            return node
        changed = await self.client.update("nodes", changed, subresource="status")
        name = node["metadata"]["name"]
        message = f"Node {name} status is now: NodeNotReady"
        self.events.event(_as_reference(node), "Normal", "NodeNotReady", message)
        return changed

    async def _write_taints_and_labels(self, node: Object) -> None:
        new = taints.wanted(node, self.clock.wall(), self._may_evict(node))
        labels = _outdated_beta_labels(node)
        if not labels and new == ((node.get("spec") or {}).get("taints") or []):
            return
        metadata = node["metadata"]
        patch = {
            "metadata": {"resourceVersion": metadata["resourceVersion"], "labels": labels},
            "spec": {"taints": new},
        }
        await self.client.patch("nodes", metadata["name"], patch)

    def _may_evict(self, node: Object) -> bool:
        if meta.condition(node, "Ready") is None or meta.condition_is(node, "Ready"):
            return False
        now_s = self.clock.now()
        self._evictions.count(self.informers.of("nodes").list, now_s)
        if taints.is_evicting(node):
            return not self._evictions.stopped
        return self._evictions.grant(node, now_s)

    async def _mark_pods(self, node: Object) -> None:
        """Mark a node's pods as not ready, so that Services stop sending them traffic."""
        for pod in self._pods.by_index("node", node["metadata"]["name"]):
            if pods.is_ready(pod):
                await self._mark_pod(pod)

    async def _mark_pod(self, pod: Object) -> None:
        now = meta.format_time(self.clock.wall())
        condition = {"type": "Ready", "status": "False", "lastTransitionTime": now}
        try:
            await patch_status(self.client, pod, {"conditions": [condition]})
        except ApiError as error:
            if error.code not in (404, 409):
                raise
        self.events.event(pod, "Warning", "NodeNotReady", "Node is not ready")


def index_by_node(pod: Object) -> Iterable[str]:
    return [pods.node_name(pod)] if pods.node_name(pod) else []


def _outdated_beta_labels(node: Object) -> dict[str, str]:
    """Return the corrections to the deprecated labels, which old manifests still select."""
    labels = node["metadata"].get("labels") or {}
    stable = (key for key in ("kubernetes.io/os", "kubernetes.io/arch") if key in labels)
    return {
        f"beta.{key}": labels[key] for key in stable if labels.get(f"beta.{key}") != labels[key]
    }


def _as_reference(node: Object) -> Object:
    name = node["metadata"]["name"]
    return {"kind": "Node", "apiVersion": "v1", "name": name, "uid": node["metadata"]["uid"]}


def _unknown(old: Object | None, type_: str) -> Object:
    if old is not None and old.get("status") == "Unknown":
        return old
    if old is None:
        reason, message = "NodeStatusNeverUpdated", "Kubelet never posted node status."
    else:
        reason, message = "NodeStatusUnknown", "Kubelet stopped posting node status."
    heartbeat = (old or {}).get("lastHeartbeatTime")
    told = {"type": type_, "status": "Unknown", "reason": reason, "message": message}
    return told | ({"lastHeartbeatTime": heartbeat} if heartbeat else {})


def _renew_time(lease: Object | None) -> str:
    return str(((lease or {}).get("spec") or {}).get("renewTime") or "")
