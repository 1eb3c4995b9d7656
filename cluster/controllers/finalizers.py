"""Adds and removes finalizers. A write fails with a conflict if the object has changed."""

from __future__ import annotations

from cluster.client import Client
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource


async def add(client: Client, resource: str | Resource, obj: Object, finalizer: str) -> Object:
    names = [*dict.fromkeys([*meta.finalizers(obj), finalizer])]
    return await _write(client, resource, obj, names)


async def remove(client: Client, resource: str | Resource, obj: Object, finalizer: str) -> Object:
    names = [each for each in meta.finalizers(obj) if each != finalizer]
    return await _write(client, resource, obj, names)


async def _write(client: Client, resource: str | Resource, obj: Object, names: list[str]) -> Object:
    if names == meta.finalizers(obj):
        return obj
    metadata = {**obj["metadata"], "finalizers": names}
    return await client.update(resource, {**obj, "metadata": metadata})
