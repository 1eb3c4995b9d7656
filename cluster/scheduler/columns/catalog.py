"""Caches the objects other than nodes and pods that plugins need, such as claims and Services."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from cluster.machinery import meta
from cluster.machinery.meta import Object

ATTACHMENTS = "volumeattachments.storage.k8s.io"


class Catalog:
    """A cache of API objects, indexed by resource name (such as "persistentvolumes") and key."""

    def __init__(self) -> None:
        self._objects: dict[str, dict[str, Object]] = {}
        self._assumed: dict[str, dict[str, Object]] = {}
        self._stands: dict[tuple[str, str], Callable[[Object], bool]] = {}
        self._by_namespace: dict[tuple[str, str], dict[str, Object]] = {}
        self._versions: dict[str, int] = {}
        self.attachments: dict[str, dict[str, Object]] = {}
        """The VolumeAttachments by node and name."""

    def put(self, resource: str, obj: Object) -> None:
        """Store an object from the API, and discard any assumed version that it supersedes."""
        key = meta.key(obj)
        self._objects.setdefault(resource, {})[key] = obj
        self._by_namespace.setdefault((resource, meta.namespace(obj)), {})[key] = obj
        if resource == ATTACHMENTS:
            self.attachments.setdefault(obj["spec"]["nodeName"], {})[key] = obj
        stands = self._stands.get((resource, key))
        if stands is None or not stands(obj):
            self._drop_assumed(resource, key)
        self._changed(resource)

    def remove(self, resource: str, obj: Object) -> None:
        key = meta.key(obj)
        self._objects.get(resource, {}).pop(key, None)
        place = resource, meta.namespace(obj)
        self._by_namespace.get(place, {}).pop(key, None)
        if not self._by_namespace.get(place):  # Otherwise each deleted namespace leaves an entry.
            self._by_namespace.pop(place, None)
        if resource == ATTACHMENTS and (node := obj["spec"]["nodeName"]) in self.attachments:
            self.attachments[node].pop(key, None)
            if not self.attachments[node]:
                del self.attachments[node]
        self._drop_assumed(resource, key)
        self._changed(resource)

    def assume(
        self, resource: str, obj: Object, stands: Callable[[Object], bool] | None = None
    ) -> None:
        """Cache an object that is about to be written, so that lookups return the new version.

        The assumed version is normally discarded at the next watch event for the object. For a
        change that takes several writes, pass the predicate `stands`. The assumed version is then
        kept as long as the predicate is true for the object in each event.
        """
        self._assumed.setdefault(resource, {})[meta.key(obj)] = obj
        if stands is not None:
            self._stands[resource, meta.key(obj)] = stands
        self._changed(resource)

    def restore(self, resource: str, key: str) -> None:
        """Discard the scheduler's unwritten change to a cached object, restoring the API's
        version.
        """
        self._drop_assumed(resource, key)
        self._changed(resource)

    def _drop_assumed(self, resource: str, key: str) -> None:
        if resource in self._assumed:
            self._assumed[resource].pop(key, None)
        self._stands.pop((resource, key), None)

    def assumed(self, resource: str) -> Iterable[Object]:
        return self._assumed.get(resource, {}).values()

    def version(self, resource: str) -> int:
        """Return a counter that increases with every change to this resource."""
        return self._versions.get(resource, 0)

    def _changed(self, resource: str) -> None:
        self._versions[resource] = self.version(resource) + 1

    def get(self, resource: str, key: str) -> Object | None:
        assumed = self._assumed.get(resource)
        if assumed and key in assumed:
            return assumed[key]
        return self._objects.get(resource, {}).get(key)

    def list(self, resource: str) -> Iterable[Object]:
        objects, assumed = self._objects.get(resource, {}), self._assumed.get(resource)
        return (objects | assumed).values() if assumed else objects.values()

    def in_namespace(self, resource: str, namespace: str) -> Iterable[Object]:
        """Return the objects in a namespace as the API reported them, ignoring assumed versions."""
        return self._by_namespace.get((resource, namespace), {}).values()
