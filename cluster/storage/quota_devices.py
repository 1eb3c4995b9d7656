"""Provides the pods, claims and DeviceClasses that quotas on extended resources need."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

from cluster.machinery import keys, quota, resources
from cluster.machinery.meta import Object
from cluster.machinery.quota import Beside
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry


class QuotaDevices:
    """Reads pods, ResourceClaims and DeviceClasses from the watch caches for quota accounting."""

    def __init__(self, caches: Mapping[str, ResourceCache]) -> None:
        self._pods, self.claims, self._classes = (
            caches[keys.prefix(resources.find(name))]
            for name in ("v1/pods", quota.CLAIMS, "deviceclasses.resource.k8s.io")
        )

    @property
    def counted(self) -> tuple[ResourceCache, ...]:
        """The caches of the resources that count towards extended resources."""
        return (self._pods, self.claims) if len(self._classes) else (self._pods,)

    def beside(self, namespace: str) -> Beside | None:
        """Return the related objects needed to compute a namespace's extended resource usage.

        Returns None if no DeviceClass exists, because then no claim counts as an extended resource.
        The result is a snapshot of the caches, so a worker thread may use it.
        """
        if not len(self._classes):
            return None

        pod_entries, claim_entries = (
            [*each.entries(keys.prefix(each.resource, namespace))]
            for each in (self._pods, self.claims)
        )

        @cache
        def claims() -> list[Object]:
            return [entry.decode() for entry in claim_entries]

        @cache
        def pods() -> dict[str, Entry]:
            return {entry.fields["metadata.name"]: entry for entry in pod_entries}

        def find_pod(name: str) -> Object | None:
            entry = pods().get(name)
            return None if entry is None else entry.decode()

        found = [entry.decode() for entry in self._classes.entries("")]
        classes = {each["metadata"]["name"]: _extended(each) for each in found}
        return Beside(classes, find_pod, claims)


def _extended(device_class: Object) -> str:
    return str((device_class.get("spec") or {}).get("extendedResourceName") or "")
