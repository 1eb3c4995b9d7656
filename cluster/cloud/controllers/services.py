"""Derives a load balancer's inputs from its Service and the nodes. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.cloud.controllers.instances import SHUTDOWN
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.node_matching import TO_BE_DELETED

FINALIZER = "service.kubernetes.io/load-balancer-cleanup"
EXCLUDED = "node.kubernetes.io/exclude-from-external-load-balancers"
_FIELDS = (
    "ports", "sessionAffinity", "sessionAffinityConfig", "loadBalancerSourceRanges",
    "loadBalancerIP", "externalIPs", "externalTrafficPolicy", "healthCheckNodePort", "ipFamilies",
)  # fmt: skip
_FALSE = ("0", "f", "F", "false", "False", "FALSE")


def wants_load_balancer(service: Object) -> bool:
    """Whether a Service has the type LoadBalancer and no `loadBalancerClass`."""
    spec = service["spec"]
    return spec.get("type") == "LoadBalancer" and spec.get("loadBalancerClass") is None


def has_finalizer(service: Object) -> bool:
    return FINALIZER in (service["metadata"].get("finalizers") or ())


def needs_load_balancer(service: Object) -> bool:
    """Whether a Service should have a cloud load balancer.

    It should not if the Service is being deleted and still has the cleanup finalizer.
    """
    return wants_load_balancer(service) and not (
        service["metadata"].get("deletionTimestamp") and has_finalizer(service)
    )


def facts(service: Object) -> Object:
    """Return the Service fields that affect its load balancer. Other changes require no update."""
    metadata, spec = service["metadata"], service["spec"]
    found = {name: spec[name] for name in _FIELDS if spec.get(name)}
    return found | {"uid": metadata["uid"], "annotations": metadata.get("annotations") or {}}


_LEAVING = (TO_BE_DELETED, SHUTDOWN)


def is_behind_load_balancers(node: Object) -> bool:
    """Whether a node is a load balancer backend. Readiness is left to the health checks."""
    metadata, taints = node["metadata"], (node.get("spec") or {}).get("taints") or ()
    excluded = (metadata.get("labels") or {}).get(EXCLUDED)
    leaves = metadata.get("deletionTimestamp") or any(t["key"] in _LEAVING for t in taints)
    return not leaves and (excluded is None or excluded in _FALSE)


def behind(nodes: Iterable[Object]) -> list[Object]:
    """Return the backend nodes in a stable order."""
    return sorted(filter(is_behind_load_balancers, nodes), key=meta.name)


def provider_ids(nodes: Iterable[Object]) -> dict[str, str]:
    """Map each node's name to its provider ID. Load balancers are updated when this changes."""
    return {n["metadata"]["name"]: (n.get("spec") or {}).get("providerID") or "" for n in nodes}
