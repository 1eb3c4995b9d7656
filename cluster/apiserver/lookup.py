"""Looks up objects for the server's own use, in the watch caches or the store."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from cluster.apiserver.served_resource import ServedResource
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.storage.entry import Entry


class Lookup:
    """Finds objects by resource key ("v1/secrets"), namespace and name."""

    def __init__(self, served: Mapping[str, ServedResource]) -> None:
        self._served = served

    def entry(self, resource: str, namespace: str, name: str) -> Entry | None:
        """Return the cache entry. The same instance is returned until the object changes."""
        registry = self._served[resource].registry
        return registry.cache.get(registry.key(namespace, name))

    def all_cached(self, resource: str, containing: bytes) -> Iterator[Object]:
        """Decode the cached objects whose JSON contains these bytes."""
        entries = self._served[resource].registry.cache.entries("")
        return (entry.decode() for entry in entries if containing in entry.data)

    def cached(self, resource: str, namespace: str, name: str) -> Object | None:
        """Return the object from the watch cache."""
        entry = self.entry(resource, namespace, name)
        return None if entry is None else entry.decode()

    async def find(self, resource: str, namespace: str, name: str) -> Object | None:
        """Return the object from the cache, or from the store if it is not cached."""
        found = self.cached(resource, namespace, name)
        return await self.newest(resource, namespace, name) if found is None else found

    async def newest(self, resource: str, namespace: str, name: str) -> Object | None:
        """Return the current object from the store."""
        try:
            return json_codec.decode(await self._served[resource].registry.get(namespace, name))
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            return None
