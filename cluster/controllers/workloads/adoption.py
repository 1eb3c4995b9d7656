"""Adopts and releases objects by their labels, like upstream's ControllerRefManager."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from cluster.client import Client, Informer
from cluster.machinery import meta, selectors
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource, for_kind
from cluster.machinery.status import ApiError, not_found


def indexer(obj: Object) -> list[str]:
    """Return an object's index value: its controller's UID, or `orphan/NAMESPACE`."""
    reference = meta.controller_of(obj)
    return [reference["uid"] if reference else f"orphan/{meta.namespace(obj)}"]


def owner_of(kind: str) -> Callable[[Object], list[str]]:
    """Return a function that maps an object to the key of its owner, if the owner is of `kind`."""

    def keys(obj: Object) -> list[str]:
        owner = meta.controller_of(obj)
        if owner is None or owner["kind"] != kind:
            return []
        return [f"{meta.namespace(obj)}/{owner['name']}"]

    return keys


def candidates(children: Informer, owner: Object) -> list[Object]:
    """Return the cached objects that the owner controls, plus the orphans in its namespace."""
    return [
        *children.by_index("controller", owner["metadata"]["uid"]),
        *children.by_index("controller", f"orphan/{meta.namespace(owner)}"),
    ]


def selector_of(owner: Object) -> selectors.LabelSelector:
    """Return the owner's label selector. A ReplicationController specifies it as a plain map."""
    given = (owner.get("spec") or {}).get("selector")
    if owner["kind"] == "ReplicationController":
        return selectors.from_labels(given) if given else selectors.NOTHING
    return selectors.from_object(given)


async def claim(
    client: Client,
    owner: Object,
    children: Iterable[Object],
    resource: str,
    finalizers: Sequence[str] = (),
) -> list[Object]:
    """Adopt matching orphans, release children that no longer match, and return the children.

    Adopted children get the `finalizers`.
    """
    selector = selector_of(owner)
    deleting = bool(owner["metadata"].get("deletionTimestamp"))
    mine: list[Object] = []
    checked = False
    for child in children:
        matches = selector.matches(child["metadata"].get("labels"))
        reference = meta.controller_of(child)
        if reference is not None and reference["uid"] == owner["metadata"]["uid"]:
            if matches:
                mine.append(child)
            elif not deleting:
                await _release(client, owner, child, resource)
        elif reference is None and matches and not deleting:
            if child["metadata"].get("deletionTimestamp"):
                continue
            if not checked:
                await _still_there(client, owner)
                checked = True
            if adopted := await _adopt(client, owner, child, resource, finalizers):
                mine.append(adopted)
    return mine


async def _still_there(client: Client, owner: Object) -> None:
    """Check with the API server that the owner still exists before it adopts anything.

    With a stale cache, a deleted owner could adopt pods that were just orphaned.
    """
    resource = resource_for(owner)
    metadata = owner["metadata"]
    fresh = await client.get(resource, metadata["name"], metadata.get("namespace", ""))
    same = fresh["metadata"]["uid"] == metadata["uid"]
    if not same or fresh["metadata"].get("deletionTimestamp"):
        raise not_found(resource, metadata["name"])


def resource_for(obj: Object) -> Resource:
    resource = for_kind(obj["apiVersion"], obj["kind"])
    if resource is None:
        raise LookupError(f"no resource for {obj['apiVersion']} {obj['kind']}")
    return resource


async def _adopt(
    client: Client, owner: Object, child: Object, resource: str, finalizers: Sequence[str]
) -> Object | None:
    references = [meta.owner_reference(owner)]
    patch = {"metadata": {"ownerReferences": references, "uid": child["metadata"]["uid"]}}
    if finalizers:
        patch["metadata"]["finalizers"] = list(finalizers)
    return await _patch(client, child, patch, resource)


async def _release(client: Client, owner: Object, child: Object, resource: str) -> None:
    gone = [{"$patch": "delete", "uid": owner["metadata"]["uid"]}]
    patch = {"metadata": {"ownerReferences": gone, "uid": child["metadata"]["uid"]}}
    await _patch(client, child, patch, resource)


async def _patch(client: Client, child: Object, patch: Object, resource: str) -> Object | None:
    """Patch a child. Return None if it is gone or its name was reused (422 or 409)."""
    metadata = child["metadata"]
    try:
        return await client.patch(
            resource, metadata["name"], patch, metadata.get("namespace", ""), kind="strategic"
        )
    except ApiError as error:
        if error.code in (404, 422):
            return None
        raise
