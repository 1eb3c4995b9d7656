"""Calls drivers to prepare a pod's claims before it starts, and to unprepare them afterwards."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable, Mapping
from dataclasses import replace
from weakref import WeakValueDictionary

from cluster.client import Client, ClientError
from cluster.kubelet.devices import claims
from cluster.kubelet.devices.claim_records import ClaimRecords
from cluster.kubelet.devices.claims import Claim, ClaimReference, Device, DevicesNotReady
from cluster.kubelet.devices.dra_drivers import DraDrivers
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CLAIMS = "resourceclaims.resource.k8s.io"


class ResourceClaims:
    def __init__(self, client: Client, drivers: DraDrivers, records: ClaimRecords) -> None:
        self._client, self._drivers, self._records = client, drivers, records
        self._prepared: set[str] = set()
        """The UIDs of claims prepared since this kubelet started. Older claims are prepared again,
        because the host may have rebooted.
        """
        self._pods: set[str] = set()
        """The UIDs of pods whose claims are all prepared."""
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def prepare(self, pod: Object) -> None:
        """Prepare a pod's claims. Idempotent. Raises DevicesNotReady."""
        uid, wanted = pod["metadata"]["uid"], claims.of_pod(pod)
        if not wanted or uid in self._pods:
            return
        found = [await self._read(pod, each) for each in wanted]
        for name in {driver for claim in found for driver in claim.drivers}:
            self._drivers.get(name)  # Check before recording, so that no cleanup is needed.
        async with self._locked(claim.key for claim in found):
            await self._prepare(uid, found)
        self._pods.add(uid)

    async def _read(self, pod: Object, wanted: ClaimReference) -> Claim:
        namespace = pod["metadata"]["namespace"]
        try:
            claim = await self._client.find(CLAIMS, wanted.name, namespace)
        except (ApiError, ClientError) as error:
            raise DevicesNotReady(f"fetch ResourceClaim {wanted.name}: {error}") from error
        if claim is None:
            raise DevicesNotReady(f"ResourceClaim {wanted.name} does not exist")
        return claims.checked(pod, claim, wanted)

    async def _prepare(self, pod_uid: str, found: Iterable[Claim]) -> None:
        noted = {claim.uid: self._with_pod(claim, pod_uid) for claim in found}
        self._records.put(noted.values())
        waiting = [claim for claim in noted.values() if claim.uid not in self._prepared]
        devices: dict[str, dict[str, list[Device]]] = defaultdict(dict)
        for driver, batch in by_driver(waiting).items():
            for uid, prepared in (await self._drivers.get(driver).prepare(batch)).items():
                devices[uid][driver] = prepared
        self._records.put(replace(claim, drivers=devices[claim.uid]) for claim in waiting)
        self._prepared |= {claim.uid for claim in waiting}

    def _with_pod(self, claim: Claim, pod_uid: str) -> Claim:
        known = self._records.get(claim.key)
        if known is None:
            return replace(claim, pods=frozenset({pod_uid}))
        if known.uid != claim.uid:
            raise DevicesNotReady(
                f"old ResourceClaim with same name {claim.name} and different UID {known.uid}"
                " still exists (previous pod force-deleted?!)"
            )
        return replace(known, pods=known.pods | {pod_uid})

    async def release(self, pod_uid: str) -> bool:
        """Unprepare the ResourceClaims that no other pod on the node uses. Raises
        DevicesNotReady.

        Returns whether the pod held any claims, in which case other pods may now be able to start.
        This method is idempotent.
        """
        self._pods.discard(pod_uid)
        keys = [claim.key for claim in claims.used_by(pod_uid, self._records.all())]
        if not keys:
            return False
        async with self._locked(keys):
            held = claims.used_by(pod_uid, self._records.all())
            last = [claim for claim in held if claim.pods == {pod_uid}]
            for driver, batch in by_driver(last).items():
                await self._drivers.get(driver).unprepare(batch)
            self._prepared -= {claim.uid for claim in last}
            self._records.release(held, pod_uid)
        return True

    @contextlib.asynccontextmanager
    async def _locked(self, keys: Iterable[str]) -> AsyncIterator[None]:
        """Lock claims in sorted order, so that pods that share claims cannot deadlock."""
        async with contextlib.AsyncExitStack() as stack:
            for key in sorted(set(keys)):
                lock = self._locks.setdefault(key, asyncio.Lock())
                await stack.enter_async_context(lock)
            yield

    def of_container(self, pod: Object, container: Object) -> list[tuple[Claim, str]]:
        """Return the prepared claims that a container uses, each with a request name or "" for
        all.
        """
        namespace, known = pod["metadata"].get("namespace", "default"), self._records.get
        used = claims.used_by_container(pod, container)
        return [(c, request) for name, request in used if (c := known(f"{namespace}/{name}"))]

    def cdi_ids(self, pod: Object, container: Object) -> list[str]:
        found = self.of_container(pod, container)
        ids = (each for claim, request in found for each in claims.cdi_ids(claim, request))
        return list(dict.fromkeys(ids))


def by_driver(wanted: Iterable[Claim]) -> Mapping[str, list[Claim]]:
    batches: dict[str, list[Claim]] = defaultdict(list)
    for claim in wanted:
        for driver in claim.drivers:
            batches[driver].append(claim)
    return batches
