"""Helpers that update a pod's status, evict a pod or delete it."""

from __future__ import annotations

from cluster.client.rest import Client
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError


async def patch_status(client: Client, pod: Object, status: Object) -> Object:
    """Merge `status` into the pod's status and return the updated pod.

    Raises ApiError. The code is 409 if the pod was replaced by a new pod with the same name.
    """
    metadata = pod["metadata"]
    if conditions := status.get("conditions"):
        # A patch merges conditions by field, so an outdated reason must be removed explicitly.
        cleared = {"reason": None, "message": None}
        status = status | {"conditions": [c if "$patch" in c else cleared | c for c in conditions]}
    patch = {"metadata": {"uid": metadata["uid"]}, "status": status}
    where = metadata["name"], patch, metadata["namespace"]
    return await client.patch("pods", *where, kind="strategic", subresource="status")


async def is_gone(client: Client, pod: Object) -> bool:
    """Return whether the pod has been deleted, or replaced by a new pod with the same name."""
    metadata = pod["metadata"]
    try:
        found = await client.get("pods", metadata["name"], metadata["namespace"])
    except ApiError as error:
        return error.code == 404
    return bool(found["metadata"]["uid"] != metadata["uid"])


def must_be_evicted(pod: Object) -> bool:
    """Return whether a drain must evict this pod.

    DaemonSet pods and static pods would be recreated, so they are stopped with their node instead.
    """
    owner = meta.controller_of(pod) or {}
    return owner.get("kind") not in ("DaemonSet", "Node")


async def evict(client: Client, name: str, namespace: str, options: Object | None = None) -> None:
    """Evict a pod. Raises ApiError, with code 429 if a PodDisruptionBudget forbids it."""
    eviction: Object = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    if options:
        eviction["deleteOptions"] = options
    await client.create("pods", eviction, namespace, subresource="eviction", name=name)


async def remove_now(client: Client, pod: Object) -> None:
    """Delete a pod whose containers have stopped, by UID and without a grace period.

    The call also succeeds if the pod has already been deleted or replaced. Other failures raise
    ApiError.
    """
    metadata = pod["metadata"]
    name, namespace, uid = metadata["name"], metadata["namespace"], metadata["uid"]
    try:
        await client.delete("pods", name, namespace, grace_period_s=0, uid=uid)
    except ApiError as error:
        if error.code not in (404, 409):
            raise
