"""Checks that only unresponsive nodes are marked unreachable, and only their pods are evicted."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.verify.history import Change, History
from cluster.machinery import meta
from cluster.machinery.meta import Object

EXCUSED_S = 5.0
UNSEEN_S = 1.0
"""The controller reads the Lease up to this long before it marks a node unreachable."""


class Nodes:
    """Checks node lifecycle decisions. `grace_s` is the node monitor grace period."""

    def __init__(self, grace_s: float) -> None:
        self._grace_s = grace_s
        self._renewed_s: dict[str, tuple[float, float]] = {}
        """By node: the times of its last two Lease renewals."""
        self._tainted_s: dict[str, float] = {}
        """By node: when it last had a NoExecute taint."""

    def check(self, change: Change, history: History) -> Iterator[str]:
        if change.key.startswith("coordination.k8s.io/leases/kube-node-lease/"):
            name = change.obj["metadata"]["name"]
            self._renewed_s[name] = (self._renewed_s.get(name, (0.0, 0.0))[1], change.now_s)
        elif change.kind == "Node" and change.new is not None:
            yield from self._node(change, change.new)
        elif change.kind == "Pod" and change.old is not None and change.new is not None:
            yield from self._pod(change, change.old, change.new, history)

    def _node(self, change: Change, new: Object) -> Iterator[str]:
        name = new["metadata"]["name"]
        if _evicts(change.old or {}) or _evicts(new):
            self._tainted_s[name] = change.now_s
        unknown = meta.condition_is(new, "Ready", "Unknown")
        fresh = not meta.condition_is(change.old or {}, "Ready", "Unknown")
        silent_s = self._silent_s(name, change.now_s)
        if unknown and fresh and silent_s < self._grace_s - 1.0:
            yield f"{name} was marked unreachable only {silent_s:.1f} s after its last heartbeat"

    def _silent_s(self, name: str, now_s: float) -> float:
        """Return the time since the last renewal that the controller could have seen."""
        before_s, last_s = self._renewed_s.get(name, (0.0, 0.0))
        return now_s - (before_s if now_s - last_s < UNSEEN_S else last_s)

    def _pod(self, change: Change, old: Object, new: Object, history: History) -> Iterator[str]:
        marked = meta.condition(new, "DisruptionTarget") or {}
        if meta.condition(old, "DisruptionTarget") or marked.get("reason") != (
            "DeletionByTaintManager"
        ):
            return
        node = new["spec"].get("nodeName", "")
        if _evicts(history.objects.get(f"nodes/{node}") or {}):
            return
        if change.now_s - self._tainted_s.get(node, -1e9) > EXCUSED_S:
            yield f"{change.key} was evicted from {node}, which has no NoExecute taint"


def _evicts(node: Object) -> bool:
    return any(t["effect"] == "NoExecute" for t in (node.get("spec") or {}).get("taints") or ())
