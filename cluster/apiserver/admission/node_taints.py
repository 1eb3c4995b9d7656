"""TaintNodesByCondition: keeps pods off a new node until it reports that it is ready.

The node lifecycle controller removes the taint.
"""

from __future__ import annotations

from cluster.apiserver.admission.chain import Review

TAINT = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}


async def not_ready(review: Review) -> None:
    """Add the not-ready taint to a new node."""
    node = review.creates("nodes")
    if node is None:
        return
    spec = node.setdefault("spec", {})
    taints = spec.get("taints") or []
    if (TAINT["key"], TAINT["effect"]) not in [(t.get("key"), t.get("effect")) for t in taints]:
        spec["taints"] = [*taints, dict(TAINT)]
