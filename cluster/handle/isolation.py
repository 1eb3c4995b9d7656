"""Keeps a pod of `Cluster.run` off the nodes that cannot isolate it as requested.

A node must report a feature in its status, which an older kubelet overwrites. The other nodes are
excluded by node affinity, which schedulers and kubelets of every release enforce.
"""

from __future__ import annotations

import asyncio
import copy
import math
import time
import weakref
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from cluster.client import Client
from cluster.handle import notices
from cluster.machinery import declared_features, meta, node_matching
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_CACHE_S = 5.0


@dataclass
class _NodeCache:
    """Lets a burst of pods share one list of the nodes."""

    nodes: Sequence[Object] = ()
    read_at_s: float = -math.inf
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    async def get(self, client: Client) -> Sequence[Object]:
        async with self.lock:
            if time.monotonic() - self.read_at_s > _CACHE_S:
                self.nodes = (await client.list("nodes"))["items"]
                self.read_at_s = time.monotonic()
        return self.nodes


_caches = weakref.WeakKeyDictionary[Client, _NodeCache]()


async def cached_nodes(client: Client) -> Sequence[Object]:
    return await _caches.setdefault(client, _NodeCache()).get(client)


async def restrict(client: Client, pod: Object) -> Object:
    """Return the pod with the node affinity that its isolation needs. Raises RuntimeError."""
    try:
        return await _restrict(client, pod)
    except ApiError as error:
        # A user who cannot read nodes relies on the kubelet, which may not know offline pods.
        if error.code != 403 or declared_features.is_offline(pod):
            raise
        notices.log_api_warning(f"failed to check which nodes can isolate the pod: {error}")
        return pod


async def _restrict(client: Client, pod: Object) -> Object:
    runtime_class: Object = {}
    if name := pod["spec"].get("runtimeClassName"):
        # The API server refuses a pod whose class is missing.
        runtime_class = await client.find("runtimeclasses", name) or {}
    if not any(_missing_features(pod, runtime_class, node={})):
        return pod
    return exclude_nodes(pod, runtime_class, await cached_nodes(client))


def exclude_nodes(pod: Object, runtime_class: Object, nodes: Sequence[Object]) -> Object:
    """Exclude the nodes that lack a feature. Raises RuntimeError if all of the pod's nodes do."""
    missing = {}
    for node in nodes:
        if feature := next(_missing_features(pod, runtime_class, node), ""):
            missing[meta.name(node)] = feature
    if not missing:
        return pod
    # Without candidates the pod waits, because an autoscaler may add its node.
    candidates = [meta.name(node) for node in nodes if _is_candidate(pod, runtime_class, node)]
    if candidates and all(name in missing for name in candidates):
        raise RuntimeError(
            f"no node can isolate the pod as requested: {candidates[0]} does not support "
            f"{missing[candidates[0]]}; see `raykube doctor`"
        )
    pod = copy.deepcopy(pod)
    affinity = pod["spec"].setdefault("affinity", {}).setdefault("nodeAffinity", {})
    required = affinity.setdefault("requiredDuringSchedulingIgnoredDuringExecution", {})
    for term in required.setdefault("nodeSelectorTerms", [{}]):
        # A field selector takes only one value.
        term.setdefault("matchFields", []).extend(
            {"key": "metadata.name", "operator": "NotIn", "values": [name]} for name in missing
        )
    return pod


def _is_candidate(pod: Object, runtime_class: Object, node: Object) -> bool:
    """Return whether the pod selects a node, and the node has reported its features."""
    return (
        meta.condition(node, "Ready") is not None
        and pod["spec"].get("nodeName") in (None, "", meta.name(node))
        and node_matching.fits_affinity(pod["spec"], node)
        and node_matching.fits_affinity(runtime_class.get("scheduling") or {}, node)
    )


def _missing_features(pod: Object, runtime_class: Object, node: Object) -> Iterator[str]:
    status = node.get("status") or {}
    runtime = (status.get("nodeInfo") or {}).get("containerRuntimeVersion") or "process"
    if runtime.startswith("simulated"):
        return  # The node runs no programs.
    declared = declared_features.of_node(node)
    if declared_features.is_offline(pod) and declared_features.OFFLINE_PODS not in declared:
        yield "network=False, which needs release 0.5, `--pod-network own` and `--runtime process`"
    if not runtime.startswith("process"):
        return  # A daemon refuses what it cannot provide, and need not list its handlers.
    handlers = {
        each.get("name", ""): each.get("features") or {}
        for each in status.get("runtimeHandlers") or ()
    }
    handler = runtime_class.get("handler", "")
    if handler and handler not in handlers:
        yield f"the runtime handler {handler}, which must be installed and needs namespaces"
    if pod["spec"].get("hostUsers") is False and not handlers.get(handler, {}).get(
        "userNamespaces"
    ):
        yield "hostUsers: false, which needs root, Linux 5.19 and the built-in executor"
    has_mounts = handlers.get("", {}).get("recursiveReadOnlyMounts")
    if _has_read_only_mount(pod) and not has_mounts and declared_features.READ_ONLY not in declared:
        yield "read-only mounts, which need namespaces, or release 0.5 and ptrace"


def _has_read_only_mount(pod: Object) -> bool:
    for container in (*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ())):
        if (container.get("securityContext") or {}).get("readOnlyRootFilesystem"):
            return True
        if any(mount.get("readOnly") for mount in container.get("volumeMounts") or ()):
            return True
    return False
