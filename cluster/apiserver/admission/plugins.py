"""The simple admission plugins, in upstream's order (AllOrderedPlugins)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from cluster.apiserver.admission import priorities, service_accounts
from cluster.apiserver.admission.chain import About, Plugin, Review
from cluster.apiserver.admission.priorities import FindClass
from cluster.apiserver.admission.service_accounts import FindServiceAccount
from cluster.machinery import status

PROTECTED_NAMESPACES = ("default", "kube-system", "kube-public")
NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"

NOT_READY_TAINT = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}

SIGNING_REQUESTS = "certificatesigningrequests"

PROTECTION_FINALIZERS = {
    ("", "persistentvolumeclaims"): "kubernetes.io/pvc-protection",
    ("", "persistentvolumes"): "kubernetes.io/pv-protection",
    ("storage.k8s.io", "volumeattributesclasses"): "kubernetes.io/vac-protection",
}


async def no_restriction(review: Review) -> None:
    """Admit every request. This is the placeholder for a plugin that is not in use."""


def default_plugins(
    find_account: FindServiceAccount,
    find_class: FindClass,
    toleration_s: int,
    suffix: Callable[[], str],
    node_restriction: Plugin = no_restriction,
) -> Mapping[str, Plugin]:
    """Return the simple built-in admission plugins by name, in the order in which they run."""
    return {
        "NamespaceLifecycle": About(namespace_lifecycle, "namespaces"),
        "ServiceAccount": About(service_accounts.plugin(find_account, suffix), "pods"),
        "NodeRestriction": node_restriction,
        "TaintNodesByCondition": About(taint_not_ready, "nodes"),
        "Priority": About(priorities.plugin(find_class), "pods", "priorityclasses"),
        "DefaultTolerationSeconds": About(default_toleration_seconds(toleration_s), "pods"),
    }


async def namespace_lifecycle(review: Review) -> None:
    """Reject the deletion of the system namespaces."""
    if review.operation != "delete" or review.resource.group_resource != "namespaces":
        return
    if review.name in PROTECTED_NAMESPACES:
        text = "this namespace may not be deleted"
        raise status.forbidden(review.resource, review.name, text)


def default_toleration_seconds(toleration_s: int) -> Plugin:
    """Add default tolerations of `toleration_s` for not-ready and unreachable nodes.

    This also applies to updates, because a client that replaces the tolerations may omit them.
    """

    async def admit(review: Review) -> None:
        pod = review.new
        if pod is None or review.subresource or review.resource.group_resource != "pods":
            return
        tolerations = pod["spec"].setdefault("tolerations", [])
        for key in (NOT_READY, UNREACHABLE):
            if not any(_tolerates(t, key) for t in tolerations):
                tolerations.append(
                    {
                        "key": key,
                        "operator": "Exists",
                        "effect": "NoExecute",
                        "tolerationSeconds": toleration_s,
                    }
                )

    return admit


def _tolerates(toleration: dict[str, Any], key: str) -> bool:
    return toleration.get("key", "") in ("", key) and toleration.get("effect", "") in (
        "",
        "NoExecute",
    )


async def taint_not_ready(review: Review) -> None:
    """Add the not-ready taint to a new node.

    The taint keeps pods off the node until the node lifecycle controller sees that it is ready.
    """
    node = review.creates("nodes")
    if node is None:
        return
    spec = node.setdefault("spec", {})
    taints = spec.get("taints") or []
    if (NOT_READY_TAINT["key"], NOT_READY_TAINT["effect"]) not in [
        (t.get("key"), t.get("effect")) for t in taints
    ]:
        spec["taints"] = [*taints, dict(NOT_READY_TAINT)]


async def record_requester(review: Review) -> None:
    """Set the user fields of a new CertificateSigningRequest, overriding the client's values."""
    new = review.new
    if review.resource.plural != SIGNING_REQUESTS or review.operation != "create" or new is None:
        return
    spec = new.setdefault("spec", {})
    for name in ("uid", "extra", "groups"):
        spec.pop(name, None)
    spec |= review.user.to_info()


async def protect_storage(review: Review) -> None:
    """Add a protection finalizer to a new storage object.

    A controller removes the finalizer once the object is no longer in use.
    """
    resource = review.resource
    finalizer = PROTECTION_FINALIZERS.get((resource.group, resource.plural))
    new = review.creates(resource.plural, resource.group) if finalizer else None
    if new is None:
        return
    finalizers = new["metadata"].get("finalizers") or []
    if finalizer not in finalizers:
        new["metadata"]["finalizers"] = [*finalizers, finalizer]
