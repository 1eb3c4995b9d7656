"""Drains a node as `kubectl drain` does, for a limited time."""

from __future__ import annotations

import asyncio
from collections.abc import Collection

from actors.injection import Evidence
from cluster.client import Client
from cluster.client.pods import evict
from cluster.kubelet.host.node_object import CORDONED_UNTIL, UNCORDON
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

MIRROR = "kubernetes.io/config.mirror"
RETRY_S = 1.0
"""The interval between evictions that a PodDisruptionBudget refuses."""


async def drain(client: Client, node: str, for_s: float, now_s: float) -> Evidence:
    """Cordon a node and evict its pods, and return the effects that the API server reports.

    The kubelet uncordons the node after `for_s`. A node that was already cordoned stays cordoned.
    """
    before = await client.get("nodes", node)
    if not before["spec"].get("unschedulable") or _is_drained(before):
        until = {CORDONED_UNTIL: meta.format_time(now_s + for_s)}
        patch = {"metadata": {"annotations": until}, "spec": {"unschedulable": True}}
        await client.patch("nodes", node, patch)
    is_cordoned = (await client.get("nodes", node))["spec"].get("unschedulable", False)
    pods = await _evictable(client, node)
    await asyncio.gather(*(_evict(client, pod, for_s) for pod in pods.values()))
    evicted = pods.keys() - (await _evictable(client, node)).keys()
    return {"nodes cordoned": int(is_cordoned), "pods evicted": len(evicted)}


async def _evictable(client: Client, node: str) -> dict[str, Object]:
    found = (await client.list("pods", field_selector=f"spec.nodeName={node}"))["items"]
    staying = (pod for pod in found if not pod["metadata"].get("deletionTimestamp"))
    return {pod["metadata"]["uid"]: pod for pod in staying if has_to_go(pod)}


def _is_drained(node: Object) -> bool:
    return CORDONED_UNTIL in (node["metadata"].get("annotations") or {})


def has_to_go(pod: Object) -> bool:
    """Return whether a drain evicts this pod. DaemonSet, static and finished pods are skipped."""
    owners = pod["metadata"].get("ownerReferences") or ()
    if any(owner.get("kind") == "DaemonSet" and owner.get("controller") for owner in owners):
        return False
    ended = (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")
    return not ended and MIRROR not in (pod["metadata"].get("annotations") or {})


async def _evict(client: Client, pod: Object, for_s: float) -> None:
    """Evict a pod, giving up if its PodDisruptionBudget blocks the eviction for `for_s` seconds."""
    try:
        async with asyncio.timeout(for_s):
            while not await _evicted(client, pod):  # noqa: ASYNC110 - asks the API each time
                await asyncio.sleep(RETRY_S)
    except TimeoutError:
        return


async def _evicted(client: Client, pod: Object) -> bool:
    try:
        await evict(client, meta.name(pod), pod["metadata"]["namespace"])
    except ApiError as error:
        if error.code == 429:
            return False
        if error.code != 404:
            raise
    return True


async def undo(client: Client, nodes: Collection[str]) -> None:
    """Uncordon each of these nodes that was cordoned by `drain`."""
    for name in nodes:
        if (node := await client.find("nodes", name)) is not None and _is_drained(node):
            await client.patch("nodes", name, UNCORDON)
