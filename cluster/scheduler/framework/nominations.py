"""Tracks nominated pods, whose resources are reserved against pods of equal or lower priority."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.scheduler.model.pod_info import PodInfo


class Nominations:
    def __init__(self) -> None:
        self._nodes: dict[str, str] = {}
        self._pods: dict[str, dict[str, PodInfo]] = {}

    def __len__(self) -> int:
        return len(self._nodes)

    def put(self, node: str, pod: PodInfo) -> None:
        self.remove(pod.uid)
        self._nodes[pod.uid] = node
        self._pods.setdefault(node, {})[pod.uid] = pod

    def remove(self, uid: str) -> PodInfo | None:
        """Remove a pod's nomination, and return the pod if it had one."""
        node = self._nodes.pop(uid, None)
        if node is None:
            return None
        pod = self._pods[node].pop(uid)
        if not self._pods[node]:
            del self._pods[node]
        return pod

    def node_of(self, uid: str) -> str:
        return self._nodes.get(uid, "")

    def on(self, node: str) -> Iterable[PodInfo]:
        return self._pods.get(node, {}).values()

    def before(self, pod: PodInfo) -> dict[str, list[PodInfo]]:
        """Return the nominated pods that `pod` must leave room for, by node."""
        found = {}
        for node, pods in self._pods.items():
            kept = [p for p in pods.values() if p.priority >= pod.priority and p.uid != pod.uid]
            if kept:
                found[node] = kept
        return found
