"""Enforces ResourceQuotas by updating the usage in the same transaction as the object.

Every stored object is therefore counted, a deletion frees its usage immediately, and two writers
cannot both use the same remaining quota, even on different servers. Usage is kept in the quota's
status. It is recounted from the watch cache if it is missing or the quota appears exhausted.

Limits come from `spec.hard`. A controller must make its write of a quota's status conditional on
the revision of its calculation.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any
from weakref import WeakValueDictionary

from cluster.machinery import keys, quantity, quota, resources, status
from cluster.machinery.conversion import beta
from cluster.machinery.meta import Object
from cluster.machinery.quota import Beside, Limited, uncovered
from cluster.machinery.resources import Resource
from cluster.storage import encoding, offload
from cluster.storage.cache import ResourceCache
from cluster.storage.entry import Entry
from cluster.storage.feed import Progress
from cluster.storage.quota_devices import QuotaDevices
from raftstore.types import Compare, Op, Put, RangeResult, Store

Amounts = dict[str, int]
QUOTAS = resources.find("v1/resourcequotas")
COUNTED_ON_UPDATE = frozenset({"pods", "services", "persistentvolumeclaims"})


@dataclass
class Charge:
    """Additional comparisons and operations for a write's transaction."""

    compares: list[Compare] = field(default_factory=list)
    ops: list[Op] = field(default_factory=list)


NOTHING = Charge()
_FREE = contextlib.nullcontext(NOTHING)


class Quotas:
    """Charges writes to ResourceQuotas. Namespaces without a cached quota incur no overhead.

    `enabled` turns on usage accounting. `limited` lists the resources that may be used only if a
    quota covers them. If `devices` is None, ResourceClaims do not count as extended resources.
    """

    def __init__(
        self,
        store: Store,
        cache: ResourceCache,
        feed: Progress,
        wall: Callable[[], float],
        enabled: bool = True,
        limited: Limited = (),
        devices: QuotaDevices | None = None,
    ) -> None:
        self._store, self._cache, self._feed, self._enabled = store, cache, feed, enabled
        self._devices, self._wall = devices, wall
        self._limited = limited if enabled else ()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def charge(
        self, resource: Resource, new: Object | None, old: Object | None, cache: ResourceCache
    ) -> contextlib.AbstractAsyncContextManager[Charge]:
        """Return the transaction operations that charge a write to the namespace's quotas.

        `new` is None for a deletion, and `old` is None for a creation. `cache` holds the objects of
        the resource. Raises 403 if a quota would be exceeded.
        """
        if not self._limited and (not self._enabled or not len(self._cache)):
            return _FREE
        if self._devices is not None and resource.group_resource == quota.CLAIMS:
            # Usage is computed from the v1 form of claims, whichever version is written.
            cache = self._devices.claims
            resource = cache.resource
            new, old = (obj and beta.to_stable(obj) for obj in (new, old))
        return self._charged(_Write(resource, new, old, self._wall()), cache)

    @contextlib.asynccontextmanager
    async def _charged(self, write: _Write, cache: ResourceCache) -> AsyncIterator[Charge]:
        if self._limited and write.old is None:
            await self._refuse_uncovered(write)
        if not self._concerns(write) or not await offload.compute(write.counts):
            yield NOTHING
            return
        namespace = write.namespace
        lock = self._locks.setdefault(namespace, asyncio.Lock())
        async with lock:
            found = await self._store.range(*_bounds(namespace))
            yield await self._charge(write, found, cache)

    async def _refuse_uncovered(self, write: _Write) -> None:
        found = await self._store.range(*_bounds(write.namespace)) if write.namespace else None
        quotas = [encoding.decode(kv.value) for kv in found.kvs] if found is not None else []
        why = uncovered(self._limited, write.resource, write.obj, quotas)
        if why:
            raise status.forbidden(write.resource, write.name, why)

    def _concerns(self, write: _Write) -> bool:
        resource = write.resource
        if not resource.namespaced or not self._enabled:
            return False
        changes = write.new is not None and write.old is not None
        if changes and (resource.group or resource.plural not in COUNTED_ON_UPDATE):
            return False
        return self._cache.count(keys.prefix(QUOTAS, write.namespace)) > 0

    async def _charge(self, write: _Write, found: RangeResult, cache: ResourceCache) -> Charge:
        charge = Charge()
        write = self._with_devices(write)
        for kv in found.kvs:
            if write.key == kv.key:
                continue  # a deleted quota need not update its own usage
            if offload.is_large(kv.value):
                offload.mark_large()
            changed = await self._count(write, kv.value, found.revision, cache)
            if changed is not None:
                charge.compares.append(Compare(kv.key, "mod", "=", kv.mod_revision))
                charge.ops.append(Put(kv.key, changed))
        return charge

    def _with_devices(self, write: _Write) -> _Write:
        """If a write changes a ResourceClaim, add the objects needed to count its extended
        resources.

        These objects are omitted when a pod's claim is deleted, because the pod may no longer
        exist. The quota controller then releases that usage.
        """
        if self._devices is None or write.resource.group_resource != quota.CLAIMS:
            return write
        if write.new is None and quota.is_for_pod(write.obj):
            return write
        return replace(write, beside=self._devices.beside(write.namespace))

    async def _recounted(self, found: Object, names: Amounts, cache: ResourceCache) -> Amounts:
        """Recompute a quota's usage of the named resources from all objects that it covers."""
        namespace = found["metadata"]["namespace"]
        counted, beside = {cache.resource: cache}, None
        if self._devices is not None and any(map(quota.is_shared, names)):
            counted |= {each.resource: each for each in self._devices.counted}
            beside = self._devices.beside(namespace)
        entries = {r: list(each.entries(keys.prefix(r, namespace))) for r, each in counted.items()}
        now_s = self._wall()

        def total() -> Amounts:
            used = dict.fromkeys(names, 0)
            for resource, objects in entries.items():
                for name, amount in _usage_in(found, resource, objects, beside, now_s):
                    if name in used:
                        used[name] += amount
            return used

        size_bytes = sum(len(entry.data) for objects in entries.values() for entry in objects)
        return await offload.compute_if(size_bytes > offload.LARGE_BYTES, total)

    async def _count(
        self, write: _Write, stored: bytes, revision: int, cache: ResourceCache
    ) -> bytes | None:
        """Add a write's resource usage to a ResourceQuota, and return the encoded result.

        Returns None if the usage is unchanged.
        """
        found, hard, used = await offload.compute(_decoded, stored)
        if write.beside is None:
            delta = await offload.compute(_limited_delta, write, found, hard)
        else:
            delta = await offload.in_thread(partial(_limited_delta, write, found, hard))
        if not any(amount > 0 for amount in delta.values()):
            delta = {name: amount for name, amount in delta.items() if name in used}
            if not delta:
                return None
        if any(used.get(n, hard[n] + 1) + a > hard[n] for n, a in delta.items() if a > 0):
            await self._feed.reach(revision)
            used |= await self._recounted(found, delta, cache)
        return await offload.compute(_with_usage, write, found, hard, used, delta)


def _decoded(stored: bytes) -> tuple[Object, Amounts, Amounts]:
    """Decode a quota and return it with its parsed limits and usage."""
    found = encoding.decode(stored)
    hard = _parsed((found.get("spec") or {}).get("hard"))
    return found, hard, _parsed(found.setdefault("status", {}).get("used"))


def _limited_delta(write: _Write, found: Object, hard: Amounts) -> Amounts:
    if write.old is None and quota.counts(found, write.resource, write.obj):
        _refuse_unspecified(write, found, hard)
    return {n: a for n, a in write.delta(found).items() if n in hard and a}


def _with_usage(
    write: _Write, found: Object, hard: Amounts, used: Amounts, delta: Amounts
) -> bytes:
    _refuse_exceeding(write, found, hard, used, delta)
    used |= {name: max(used[name] + amount, 0) for name, amount in delta.items()}
    state = found["status"]
    state["hard"] = dict(found["spec"]["hard"])
    written = state.setdefault("used", {})
    for name in hard.keys() & used.keys():
        written[name] = _text(used[name], found, name)
    return encoding.encode(found)


@dataclass(frozen=True)
class _Write:
    resource: Resource
    new: Object | None
    old: Object | None
    now_s: float
    beside: Beside | None = None

    @property
    def obj(self) -> Object:
        found = self.new or self.old
        assert found is not None
        return found

    @property
    def name(self) -> str:
        return str(self.obj["metadata"].get("name", ""))

    @property
    def key(self) -> bytes:
        return keys.key(self.resource, self.namespace, self.name).encode()

    @property
    def namespace(self) -> str:
        return str(self.obj["metadata"].get("namespace", ""))

    def counts(self) -> bool:
        """Return whether this write can change the usage of any quota."""
        if self.new and self.old and quota.changes_scopes(self.resource, self.new, self.old):
            return True
        return any(_difference(self._usage(self.new), self._usage(self.old)).values())

    def delta(self, found: Object) -> Amounts:
        """Return the change that this write makes to a quota's usage."""
        new, old = (
            obj if obj and quota.counts(found, self.resource, obj) else None
            for obj in (self.new, self.old)
        )
        return _difference(self._usage(new), self._usage(old))

    def _usage(self, obj: Object | None) -> Amounts:
        return dict(quota.of(self.resource, obj, self.beside, self.now_s)) if obj else {}


def _difference(new: Amounts, old: Amounts) -> Amounts:
    return {name: new.get(name, 0) - old.get(name, 0) for name in new.keys() | old.keys()}


def _bounds(namespace: str) -> tuple[bytes, bytes]:
    prefix = keys.prefix(QUOTAS, namespace)
    return prefix.encode(), keys.prefix_end(prefix)


def _parsed(amounts: dict[str, Any] | None) -> Amounts:
    return {name: quantity.parse(text) for name, text in (amounts or {}).items()}


def _usage_in(
    found: Object, resource: Resource, entries: Iterable[Entry], beside: Beside | None, now_s: float
) -> Iterator[tuple[str, int]]:
    """Yield the usage of each cached object that the quota counts."""
    for entry in entries:
        obj = entry.decode()
        if quota.counts(found, resource, obj):
            yield from quota.of(resource, obj, beside, now_s).items()


def _refuse_unspecified(write: _Write, found: Object, hard: Amounts) -> None:
    if write.resource.plural != "pods" or write.resource.group:
        return
    missing = quota.unspecified(write.obj, hard)
    if missing:
        shown = "; ".join(f"{name} for: {','.join(who)}" for name, who in missing.items())
        text = f"failed quota: {found['metadata']['name']}: must specify {shown}"
        raise status.forbidden(write.resource, write.name, text)


def _refuse_exceeding(
    write: _Write, found: Object, hard: Amounts, used: Amounts, delta: Amounts
) -> None:
    over = sorted(n for n, a in delta.items() if a > 0 and used[n] + a > hard[n])
    if not over:
        return
    asked, had, most = (
        ",".join(f"{name}={_text(amounts[name], found, name)}" for name in over)
        for amounts in (delta, used, hard)
    )
    text = (
        f"exceeded quota: {found['metadata']['name']}, requested: {asked}, used: {had}, "
        f"limited: {most}"
    )
    raise status.forbidden(write.resource, write.name, text)


def _text(nano: int, found: Object, name: str) -> str:
    """Format an amount in the notation of its limit, binary or decimal."""
    return quantity.format(nano, binary=str(found["spec"]["hard"][name]).endswith("i"))
