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


async def replace(client: Client, wanted: Sequence[Object], current: Iterable[Object]) -> None:
    """Create, update and delete EndpointSlices so that `current` matches `wanted`."""
    left = {item["metadata"]["name"]: item for item in current}
    for new in wanted:
        await _write(client, new, left.pop(new["metadata"]["name"], None))
    for old in left.values():
        await remove(client, SLICES, old)


async def _write(client: Client, new: Object, current: Object | None) -> None:
    if current is None:
        try:
            await client.create(SLICES, new)
        except ApiError as error:
            if not is_ending(error):
                raise
        return
    owned = {k: new["metadata"][k] for k in ("labels", "annotations") if k in new["metadata"]}
    content = {part: new[part] for part in ("endpoints", "ports")}
    if not (_has(current, content) and _has(current["metadata"], owned)):
        await client.update(SLICES, current | content | {"metadata": current["metadata"] | owned})


def _has(obj: Object, fields: Object) -> bool:
    """Whether an object has these values. An absent field equals an empty one."""
    return all((obj.get(name) or None) == (value or None) for name, value in fields.items())
