"""Caches the published devices and the results of their selectors. This module performs no I/O."""

from __future__ import annotations

from cluster.machinery.meta import Object
from cluster.scheduler.columns.catalog import Catalog
from cluster.scheduler.devices.extended_resources import CLASSES
from cluster.scheduler.devices.pools import Device, devices
from cluster.scheduler.devices.selectors import selects

CLAIMS = "resourceclaims.resource.k8s.io"
SLICES = "resourceslices.resource.k8s.io"


class Inventory:
    def __init__(self) -> None:
        self._devices: list[Device] = []
        self._version: tuple[Catalog | None, int] = None, -1
        self._results: dict[tuple[str, int], bool] = {}

    def published(self, catalog: Catalog) -> list[Device]:
        version = catalog, catalog.version(SLICES)  # Versions restart in each term.
        if version != self._version:
            self._devices = devices(catalog.list(SLICES))
            self._version, self._results = version, {}
        return self._devices

    def selects(self, catalog: Catalog, request: Object, device: Device) -> bool:
        """Return whether the class's and the request's selectors match. Raises CelError."""
        device_class = catalog.get(CLASSES, request.get("deviceClassName") or "")
        if device_class is None:
            return False
        selectors = (
            *((device_class.get("spec") or {}).get("selectors") or ()),
            *(request.get("selectors") or ()),
        )
        return all(self._evaluate(each["cel"]["expression"], device) for each in selectors)

    def _evaluate(self, expression: str, device: Device) -> bool:
        key = (expression, id(device))
        if key not in self._results:
            self._results[key] = selects(expression, device)
        return self._results[key]
