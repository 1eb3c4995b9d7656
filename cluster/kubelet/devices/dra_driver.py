"""The client for a DRA driver. It loads gRPC, so import it only when needed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any

from cluster.csi.channel import CallFailed, Channel
from cluster.kubelet.devices import dra_pb2 as pb
from cluster.kubelet.devices.claims import Claim, Device, DevicesNotReady

_TIMEOUT_S = 45.0
_HEALTH = "/v1alpha1.DRAResourceHealth/NodeWatchResources"


class DraDriver(Channel):
    """A client for one DRA driver. `version` is its DRAPlugin API version, v1 or v1beta1."""

    def __init__(self, socket: str, name: str, version: str) -> None:
        super().__init__(socket)
        self.name = name
        self._service = f"/k8s.io.kubelet.pkg.apis.dra.{version}.DRAPlugin"
        self.is_connected = False

    async def prepare(self, claims: Iterable[Claim]) -> Mapping[str, list[Device]]:
        """Prepare claims and return their devices by claim UID. Raises DevicesNotReady."""
        found = await self._call("NodePrepareResources", claims)
        return {
            uid: [
                Device(d.pool_name, d.device_name, list(d.request_names), list(d.cdi_device_ids))
                for d in answer.devices
            ]
            for uid, answer in found.items()
        }

    async def unprepare(self, claims: Iterable[Claim]) -> None:
        """Unprepare claims. Raises DevicesNotReady."""
        await self._call("NodeUnprepareResources", claims)

    async def _call(self, method: str, claims: Iterable[Claim]) -> Mapping[str, Any]:
        names = {claim.uid: claim.name for claim in claims}
        asked = [pb.Claim(namespace=c.namespace, uid=c.uid, name=c.name) for c in claims]
        request, kind = getattr(pb, f"{method}Request"), getattr(pb, f"{method}Response")
        path = f"{self._service}/{method}"
        try:
            answer = await self.ask(path, request(claims=asked), kind, _TIMEOUT_S)
        except CallFailed as error:
            raise DevicesNotReady(str(error)) from error
        for uid, name in names.items():
            if uid not in answer.claims:
                raise DevicesNotReady(f"{method} skipped ResourceClaim {name}")
            if problem := answer.claims[uid].error:
                raise DevicesNotReady(f"{method} failed for ResourceClaim {name}: {problem}")
        return {uid: answer.claims[uid] for uid in names}

    async def health(self) -> AsyncIterator[list[Any]]:
        """Yield the driver's device health reports. Raises CallFailed."""
        request = pb.NodeWatchResourcesRequest()
        async for answer in self.follow(_HEALTH, request, pb.NodeWatchResourcesResponse):
            yield list(answer.devices)
