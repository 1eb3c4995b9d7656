"""Writes the status of Gateway API objects. The nodes serve the traffic (`cluster.ingress`)."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.networking.rejections import NodeRejections
from cluster.ingress import registration
from cluster.ingress.gateway import statuses
from cluster.ingress.gateway.attachment import attach
from cluster.ingress.gateway.snapshot import Snapshot, is_ours
from cluster.ingress.gateway.watches import CLASSES, GATEWAYS, ROUTES, GatewayWatches
from cluster.ingress.registration import NAMESPACE, SLICES
from cluster.machinery import rejection_reports
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

_KEY = "all Gateways"


class GatewayController(Controller):
    """Reconciles all Gateway API objects under one key, because a route can have several
    Gateways.
    """

    name = "gateway"
    account = "gateway-controller"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._services = self.informers.of("services")
        self._slices = self.informers.indexed(SLICES, "front", registration.index)
        self._rejections = NodeRejections(self.informers, rejection_reports.INGRESSES)
        self._following = GatewayWatches(self.informers, lambda: self.queue.add(_KEY))

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("services", lambda each: [_KEY] if registration.is_front(each) else []),
            Watch(SLICES, lambda each: [_KEY] if registration.is_node_slice(each) else []),
            Watch("configmaps", self._of_reports),
        ]

    def _of_reports(self, changed: Object) -> list[str]:
        return [_KEY] if self._rejections.keys(changed, "Gateway", "HTTPRoute") else []

    async def background(self) -> None:
        self.queue.add(_KEY)

    async def reconcile(self, key: str) -> Result | None:
        if world := await self._following.world():
            await self._tell(world)
        return None

    async def _tell(self, world: Snapshot) -> None:
        """Write the status of each Gateway API object whose status has changed."""
        found, now_s = attach(world), self.clock.wall()
        writes = [(CLASSES, c, statuses.of_class(c, now_s)) for c in filter(is_ours, world.classes)]
        for each in world.own_gateways:
            report = self._rejections.about(each)
            status = statuses.of_gateway(each, found, self._reached(each), report, now_s)
            writes.append((GATEWAYS, each, status))
        for each in world.routes:
            status = statuses.of_route(each, found, self._rejections.about(each), now_s)
            if status["parents"] or each.get("status"):
                writes.append((ROUTES, each, status))
        failure: ApiError | None = None
        for write in writes:
            try:
                await self._write(*write)
            except ApiError as error:  # One rejected status must not block the others.
                failure = error
        if failure is not None:
            raise failure

    def _reached(self, gateway: Object) -> list[Object]:
        name = registration.front_of(gateway)
        front = self._services.get(f"{NAMESPACE}/{name}")
        return registration.addresses(front, self._slices.by_index("front", name))

    async def _write(self, kind: Resource, obj: Object, status: Object) -> None:
        if status == obj.get("status"):
            return
        metadata = obj["metadata"]
        known = {"resourceVersion": metadata["resourceVersion"]}
        where = (metadata["name"], {"metadata": known, "status": status})
        namespace = metadata.get("namespace", "")
        await self.client.patch(kind, *where, namespace, subresource="status")
