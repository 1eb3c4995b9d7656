"""The ResourceQuota controller, which recomputes quota usage.

The API server increases usage at admission. This controller corrects it for changes that admission
does not see, such as deletions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Any

from cluster.controllers import discovery
from cluster.controllers.framework import Controller, Result, Watch
from cluster.machinery import meta, quantity, quota, resources
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

QUOTAS = "resourcequotas"
RESYNC_S, OTHERS_S = 300.0, 30.0
"""Resync intervals. OTHERS_S applies if the quota counts resources without an informer."""
COUNTED = ("pods", "services", "persistentvolumeclaims")
CLAIMS, PODS = resources.find(quota.CLAIMS), resources.find("pods")
CLASSES = "deviceclasses.resource.k8s.io"
PLAIN = ("configmaps", "replicationcontrollers", "resourcequotas", "secrets")


class ResourceQuotaController(Controller):
    name = "resourcequota"
    account = "resourcequota-controller"

    def watches(self) -> Sequence[Watch]:
        counted = (*COUNTED, quota.CLAIMS)
        return [Watch(QUOTAS), *(Watch(each, self._keys_of) for each in counted)]

    def _keys_of(self, obj: Object) -> Iterable[str]:
        every = self.informers.of(QUOTAS).list()
        return [meta.key(each) for each in every if meta.namespace(each) == meta.namespace(obj)]

    async def reconcile(self, key: str) -> Result | None:
        found = self.informers.of(QUOTAS).get(key)
        if found is None:
            return None
        hard = found["spec"].get("hard") or {}
        counted, others = kinds(hard), await self._others(hard)
        for resource in counted:
            await self.informers.of(resource).synced()
        if CLAIMS in counted:
            await self.informers.of(CLASSES).synced()
        told = status_of(found, counted, self._objects, self._classes(counted), self.clock.wall())
        if others or told != (found.get("status") or {}):
            await self._repair(found, counted, others)
        return Result(OTHERS_S if others else RESYNC_S)

    async def _others(self, hard: Iterable[str]) -> list[Resource]:
        """Discover the custom and aggregated resources that a quota counts.

        Resources that are not found keep their previous usage.
        """
        names = unknown(hard)
        if not names:
            return []
        served = (await discovery.served(self.client)).preferred
        return [
            r for r in served if r.group_resource in names and r.namespaced and "list" in r.verbs
        ]

    async def _repair(
        self, found: Object, counted: Sequence[Resource], others: Sequence[Resource]
    ) -> None:
        """Recount usage from the API server, and write it if the quota has not changed since.

        Admission updates the quota on every counted write. The caches may lag behind those updates,
        and writing counts from the caches would let the namespace exceed its limit.
        """
        namespace = meta.namespace(found)
        fresh = {kind: (await self.client.list(kind, namespace))["items"] for kind in counted}
        for kind in others:
            try:
                fresh[kind] = (await self.client.list(kind, namespace))["items"]
            except ApiError as error:  # A broken webhook must not freeze the other limits.
                text = f"failed to count {kind.group_resource}, and will retry: {error}"
                self.events.event(found, "Warning", "FailedCount", text)
        classes, now_s = self._classes(counted), self.clock.wall()
        status = status_of(found, fresh, lambda resource, _: fresh[resource], classes, now_s)
        if status != (found.get("status") or {}):
            await self.client.update(QUOTAS, {**found, "status": status}, subresource="status")

    def _classes(self, counted: Sequence[Resource]) -> dict[str, str]:
        """Map each DeviceClass to its extended resource name, if the quota counts
        ResourceClaims.
        """
        found = self.informers.of(CLASSES).list() if CLAIMS in counted else ()
        return {meta.name(each): each["spec"].get("extendedResourceName") or "" for each in found}

    def _objects(self, resource: Resource, namespace: str) -> list[Object]:
        every = self.informers.of(resource).list()
        return [obj for obj in every if meta.namespace(obj) == namespace]


def kinds(hard: Iterable[str]) -> list[Resource]:
    """Return the built-in resources that these limits count."""
    names = {*COUNTED, *(name for name in hard if name in PLAIN)}
    names |= {name.removeprefix("count/") for name in hard if name.startswith("count/")}
    if any(name.endswith(quota.OF_DEVICES) or quota.is_shared(name) for name in hard):
        names.add(quota.CLAIMS)
    found = []
    for name in sorted(names):
        try:
            found.append(resources.find(name))
        except KeyError:
            continue
    return found


def unknown(hard: Iterable[str]) -> set[str]:
    """Return the counted resources that are not built in, such as `flunders.example.com`."""
    named = {name.removeprefix("count/") for name in hard if name.startswith("count/")}
    return named - {resource.group_resource for resource in kinds(hard)}


def status_of(
    found: Object,
    counted: Iterable[Resource],
    objects: Callable[[Resource, str], Iterable[Object]],
    classes: Mapping[str, str] = MappingProxyType({}),
    now_s: float = 0,
) -> Object:
    """Compute a quota's status. Resources that are not in `counted` keep their previous usage.

    `classes` maps each DeviceClass to its extended resource.
    """
    hard: dict[str, Any] = found["spec"].get("hard") or {}
    used: dict[str, int] = {}
    known: set[str] = set()
    pods = {meta.name(pod): pod for pod in objects(PODS, meta.namespace(found))} if classes else {}
    beside = quota.Beside(classes, pods.get, lambda: objects(CLAIMS, meta.namespace(found)))
    for resource in counted:
        known.add(f"count/{resource.group_resource}")
        for obj in objects(resource, meta.namespace(found)):
            if quota.counts(found, resource, obj):
                for name, amount in quota.of(resource, obj, beside, now_s).items():
                    used[name] = used.get(name, 0) + amount
    before = (found.get("status") or {}).get("used") or {}
    told = {}
    for name in hard:
        custom = name.startswith("count/") and name not in known
        binary = str(hard[name]).endswith("i")
        text = quantity.format(used.get(name, 0), binary=binary)
        told[name] = before.get(name, "0") if custom else text
    return {"hard": dict(hard), "used": told}
