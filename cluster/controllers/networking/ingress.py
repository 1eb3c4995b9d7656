"""Reports addresses and errors for the Ingresses that use raykube's IngressClass.

The traffic is served by the nodes (see `cluster.ingress`).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.networking.rejections import NodeRejections
from cluster.ingress import ingresses, registration
from cluster.ingress.references import ReferenceTargets
from cluster.ingress.registration import INGRESS, NAMESPACE, SLICES
from cluster.ingress.routes import Problem
from cluster.ingress.sources import CLASSES, INGRESSES
from cluster.machinery import meta, rejection_reports
from cluster.machinery.meta import Object
from cluster.machinery.rejection_reports import Report

_FRONT = f"{NAMESPACE}/{INGRESS}"


class IngressController(Controller):
    name = "ingress"
    account = "ingress-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._ingresses = self.informers.indexed(INGRESSES, "namespace", _namespace)
        self._classes = self.informers.of(CLASSES)
        self._slices = self.informers.indexed(SLICES, "front", registration.index)
        self._services = self.informers.of("services")
        self._known = ReferenceTargets(self._services, self.informers.of("secrets"))
        self._rejections = NodeRejections(self.informers, rejection_reports.INGRESSES)
        self._told: dict[str, list[Problem]] = {}
        self._last: list[Object] = []
        """The last known addresses. The Service is deleted with the last Ingress."""

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(INGRESSES),
            Watch(CLASSES, self._all),
            Watch("secrets", self._beside),
            Watch("services", self._of_service),
            Watch(SLICES, self._of_slice),
            Watch("configmaps", lambda changed: self._rejections.keys(changed, "Ingress")),
        ]

    def _all(self, _changed: Object) -> Iterable[str]:
        return [*self._ingresses.keys()]

    def _beside(self, changed: Object) -> Iterable[str]:
        """Yield the keys of the Ingresses in the namespace of a changed object."""
        return map(meta.key, self._ingresses.by_index("namespace", meta.namespace(changed)))

    def _of_service(self, service: Object) -> Iterable[str]:
        front = meta.key(service) == _FRONT
        return self._all(service) if front else self._beside(service)

    def _of_slice(self, piece: Object) -> Iterable[str]:
        return self._all(piece) if INGRESS in registration.index(piece) else []

    async def reconcile(self, key: str) -> Result | None:
        ingress = self._ingresses.get(key)
        if ingress is None:
            self._told.pop(key, None)
            return None
        ours = ingresses.is_ours(ingress, self._classes.list())
        front, slices = self._services.get(_FRONT), self._slices.by_index("front", INGRESS)
        reached = registration.addresses(front, slices)
        self._last = reached or self._last
        if ours:
            self._tell(key, ingress)
            is_served = all(each.reason != ingresses.NOT_SERVED for each in self._told[key])
            if report := self._rejections.about(ingress):
                reached = [each | {"ports": _failing_ports(report)} for each in reached]
            await self._publish(ingress, reached if is_served else [])
        elif self._last and _addresses(ingress) == self._last:  # it was ours before
            await self._publish(ingress, [])
        return None

    def _tell(self, key: str, ingress: Object) -> None:
        """Record an event for each newly found configuration error in an Ingress."""
        problems = ingresses.wanted(ingress, self._known).problems
        for each in problems:
            if each not in self._told.get(key, ()):
                self.events.event(ingress, "Warning", each.reason, each.message)
        self._told[key] = problems

    async def _publish(self, ingress: Object, reached: list[Object]) -> None:
        if _published(ingress) == reached:
            return
        metadata, status = ingress["metadata"], {"loadBalancer": {"ingress": reached or None}}
        patch = {"metadata": {"uid": metadata["uid"]}, "status": status}
        name, namespace = metadata["name"], metadata["namespace"]
        await self.client.patch(INGRESSES, name, patch, namespace, subresource="status")


def _published(ingress: Object) -> list[Object]:
    balancer = (ingress.get("status") or {}).get("loadBalancer") or {}
    return balancer.get("ingress") or []


def _addresses(ingress: Object) -> list[Object]:
    return [{k: each[k] for k in each if k != "ports"} for each in _published(ingress)]


def _failing_ports(report: Report) -> list[Object]:
    """Build the `ports` entries of an Ingress's status for an error that a node has reported.

    The Ingress keeps its addresses, because other nodes may still serve it.
    """
    entries = [ingresses.HTTPS] if report.secrets else ingresses.ENTRIES
    error = f"raykube.dev/{report.reason}"
    return [{"port": each.port, "protocol": "TCP", "error": error} for each in entries]


def _namespace(obj: Object) -> list[str]:
    return [meta.namespace(obj)]
