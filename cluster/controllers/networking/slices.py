"""Naming, ownership and writing of EndpointSlices, shared by their controllers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from cluster.client import Client
from cluster.controllers.namespaces import is_ending
from cluster.controllers.removal import remove
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

SLICES = "endpointslices.discovery.k8s.io"
SERVICE_NAME = "kubernetes.io/service-name"
MANAGED_BY = "endpointslice.kubernetes.io/managed-by"


def keys_of_slice(manager: str) -> Callable[[Object], Iterable[str]]:
    """Return a function that maps an EndpointSlice managed by `manager` to its Service's key."""

    def keys(item: Object) -> Iterable[str]:
        labels = item["metadata"].get("labels") or {}
        if labels.get(MANAGED_BY) != manager or SERVICE_NAME not in labels:
            return []
        return [f"{meta.namespace(item)}/{labels[SERVICE_NAME]}"]

    return keys


def name(owner: Object, text: str) -> str:
    """Return a deterministic slice name, so that a slice is never created twice."""
    return f"{owner['metadata']['name'][:240]}-{meta.stable_suffix(owner, text)}"


async def replace(
    client: Client, wanted: Sequence[Object], current: Iterable[Object], *, may_create: bool = True
) -> None:
    """Create, update and delete EndpointSlices so that `current` matches `wanted`."""
    left = {meta.name(item): item for item in current}
    taken, unmatched, updates = set(left), list(wanted), []
    for matches in (_is_same_slice, _has_same_ports, _is_reusable):
        waiting, unmatched = unmatched, []
        for new in waiting:
            if old := next((each for each in left.values() if matches(each, new)), None):
                updates.append((new, left.pop(meta.name(old))))
            else:
                unmatched.append(new)
    for new in unmatched if may_create else ():
        free = meta.name(new)
        while free in taken:  # The slice of this name has been reused for other ports.
            free = name({"metadata": new["metadata"]["ownerReferences"][0]}, free)
        taken.add(free)
        await _create(client, new | {"metadata": new["metadata"] | {"name": free}})
    for new, old in updates:
        await _update(client, new, old)
    for old in left.values():
        await remove(client, SLICES, old, "its Service no longer needs it")


def _is_same_slice(old: Object, new: Object) -> bool:
    return meta.name(old) == meta.name(new) and _has_same_ports(old, new)


def _has_same_ports(old: Object, new: Object) -> bool:
    return _has(old, {"ports": new["ports"]}) and _is_reusable(old, new)


def _is_reusable(old: Object, new: Object) -> bool:
    """Whether an update can replace a creation, which a quota might refuse."""
    owners = {(meta.controller_of(each) or {}).get("uid") for each in (old, new)}
    return len(owners) == 1 and old["addressType"] == new["addressType"]


async def _create(client: Client, new: Object) -> None:
    try:
        await client.create(SLICES, new)
    except ApiError as error:
        if not is_ending(error):
            raise


async def _update(client: Client, new: Object, current: Object) -> None:
    owned = {k: new["metadata"][k] for k in ("labels", "annotations") if k in new["metadata"]}
    content = {part: new[part] for part in ("endpoints", "ports")}
    if not (_has(current, content) and _has(current["metadata"], owned)):
        await client.update(SLICES, current | content | {"metadata": current["metadata"] | owned})


def _has(obj: Object, fields: Object) -> bool:
    """Whether an object has these values. An absent field equals an empty one."""
    return all((obj.get(name) or None) == (value or None) for name, value in fields.items())
