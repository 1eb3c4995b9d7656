"""Evicts pods whose devices have a NoExecute taint that their claims do not tolerate."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.nodes import taints
from cluster.controllers.nodes.taint_eviction import evict
from cluster.machinery import claim_devices, meta
from cluster.machinery.meta import Object

CLAIMS = "resourceclaims.resource.k8s.io"
SLICES = "resourceslices.resource.k8s.io"


class DeviceTaintEvictionController(Controller):
    name = "device-taint-eviction"
    account = "device-taint-eviction-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._claims = self.informers.indexed(CLAIMS, "user", _users)
        self._slices = self.informers.indexed(SLICES, "pool", _pool)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("pods", self._of_pod),
            Watch(CLAIMS, _users),
            Watch(SLICES, self._of_slice),
        ]

    def _of_pod(self, pod: Object) -> Iterable[str]:
        return [meta.key(pod)] if self._claims.by_index("user", meta.key(pod)) else ()

    def _of_slice(self, slice_: Object) -> Iterable[str]:
        """Yield the pods to check after a ResourceSlice has changed.

        If any device in the slice has a NoExecute taint, these are the pods that use the slice's
        pool.
        """
        if not any(_evicting(device) for device in slice_["spec"].get("devices") or ()):
            return
        for claim in self._claims.list():
            if any(_pool_of(each) in _pool(slice_) for each in claim_devices.results(claim)):
                yield from _users(claim)

    async def reconcile(self, key: str) -> Result | None:
        pod = self.informers.of("pods").get(key)
        if pod is None or not pods.is_active(pod) or not pods.node_name(pod):
            return None
        due_s, now_s = self._due_s(pod), self.clock.wall()
        if due_s is None:
            return None
        if due_s > now_s:
            return Result(due_s - now_s)
        await evict(self, pod, "DeviceTaintManagerEviction", "Device Taint manager")
        return None

    def _due_s(self, pod: Object) -> float | None:
        times = [
            taints.evict_at_s(_as_pod(result), self._taints(result), self.clock.wall(), None)
            for claim in self._claims.by_index("user", meta.key(pod))
            if any(user["uid"] == pod["metadata"]["uid"] for user in _reserved(claim))
            for result in claim_devices.results(claim)
        ]
        return min((each for each in times if each is not None), default=None)

    def _taints(self, result: Object) -> list[Object]:
        """Return the taints that the driver currently publishes for an allocated device."""
        slices = self._slices.by_index("pool", _pool_of(result))
        newest = max((_generation(each) for each in slices), default=0)
        return [
            taint
            for each in slices
            if _generation(each) == newest
            for device in each["spec"].get("devices") or ()
            if device["name"] == result["device"]
            for taint in device.get("taints") or ()
        ]


def _evicting(device: Object) -> bool:
    return any(taint["effect"] == "NoExecute" for taint in device.get("taints") or ())


def _generation(slice_: Object) -> int:
    return int(slice_["spec"]["pool"].get("generation") or 0)


def _pool(slice_: Object) -> Iterable[str]:
    return [f"{slice_['spec']['driver']}/{slice_['spec']['pool']['name']}"]


def _pool_of(result: Object) -> str:
    return f"{result['driver']}/{result['pool']}"


def _reserved(claim: Object) -> Sequence[Object]:
    users = (claim.get("status") or {}).get("reservedFor") or ()
    return [user for user in users if user.get("resource") == "pods"]


def _users(claim: Object) -> Iterable[str]:
    return [f"{meta.namespace(claim)}/{user['name']}" for user in _reserved(claim)]


def _as_pod(result: Object) -> Object:
    """Return a pod with an allocation's tolerations: the unlimited, then the shortest."""
    tolerations = list(result.get("tolerations") or ())
    tolerations.sort(key=lambda toleration: toleration.get("tolerationSeconds", float("-inf")))
    return {"spec": {"tolerations": tolerations}}
