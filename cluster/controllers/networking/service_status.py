"""Sets a status condition on a Service while any node fails to program it."""

from __future__ import annotations

import copy
from collections.abc import Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.networking.rejections import NodeRejections
from cluster.machinery import meta, rejection_reports
from cluster.machinery.meta import Object

PROGRAMMED = "raykube.dev/Programmed"


class ServiceStatusController(Controller):
    name = "service-status"
    account = "service-status-controller"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._services = self.informers.of("services")
        self._rejections = NodeRejections(self.informers, rejection_reports.SERVICES)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("services", self._if_affected),
            Watch("configmaps", lambda changed: self._rejections.keys(changed, "Service")),
        ]

    def _if_affected(self, service: Object) -> list[str]:
        is_affected = meta.condition(service, PROGRAMMED) or self._rejections.about(service)
        return [meta.key(service)] if is_affected else []

    async def reconcile(self, key: str) -> Result | None:
        if (service := self._services.get(key)) is None:
            return None
        before = (service.get("status") or {}).get("conditions") or []
        if report := self._rejections.about(service):
            after = copy.deepcopy(before)
            cause = {"reason": report.reason, "message": report.message}
            condition = {"type": PROGRAMMED, "status": "False"} | cause
            meta.set_condition({"status": {"conditions": after}}, condition, self.clock.wall())
        else:
            after = [each for each in before if each["type"] != PROGRAMMED]
        if after != before:
            known = {"resourceVersion": service["metadata"]["resourceVersion"]}
            patch = {"metadata": known, "status": {"conditions": after or None}}
            namespace, name = meta.split_key(key)
            await self.client.patch("services", name, patch, namespace, subresource="status")
        return None
