"""Publishes the free capacity of CSI drivers for the scheduler.

As in upstream's external-provisioner, a driver whose CSIDriver sets `storageCapacity` gets one
CSIStorageCapacity per topology segment and StorageClass that waits for its first consumer.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.storage import csi_topology
from cluster.controllers.storage.csi_drivers import CsiDrivers, size_of
from cluster.controllers.storage.csi_topology import Segments
from cluster.controllers.storage.provisioner import waits_for_consumer
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CAPACITIES = "csistoragecapacities.storage.k8s.io"
CLASSES, DRIVERS = "storageclasses.storage.k8s.io", "csidrivers.storage.k8s.io"
CSI_NODES, VOLUMES = "csinodes.storage.k8s.io", "persistentvolumes"
NAMESPACE = "kube-system"
MANAGED = {"csi.storage.k8s.io/managed-by": "raykube-csi-capacity"}
_DRIVER_LABEL = "csi.storage.k8s.io/drivername"
_POLL_S, _RETRY_S = 60.0, 5.0


class CsiCapacity(Controller):
    """Maintains CSIStorageCapacity objects. Its work queue is keyed by StorageClass name."""

    name = "csi-capacity"
    account = "csi-controller"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        of = self.informers.of
        self._drivers = CsiDrivers(context.config["csi_folder"])
        self._classes, self._objects, self._nodes = of(CLASSES), of(DRIVERS), of("nodes")
        self._csi_nodes, self._capacities = of(CSI_NODES), of(CAPACITIES)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(CLASSES),
            Watch(DRIVERS, self._every),
            Watch(CSI_NODES, self._every),
            Watch(CAPACITIES, lambda capacity: [capacity["storageClassName"]]),
            Watch(VOLUMES, lambda volume: filter(None, [volume["spec"].get("storageClassName")])),
        ]

    def _every(self, _: Object) -> Iterable[str]:
        return [meta.name(each) for each in self._classes.list()]

    async def reconcile(self, key: str) -> Result | None:
        storage_class = self._classes.get(key)
        ours = {meta.name(c): c for c in self._capacities.list() if _is_ours(c, key)}
        name = (storage_class or {}).get("provisioner") or ""
        counted = (self._objects.get(name) or {"spec": {}})["spec"].get("storageCapacity")
        if storage_class is None or not counted or not waits_for_consumer(storage_class):
            for capacity in ours.values():
                await self._remove(capacity)
            return None
        return await self._publish(name, storage_class, ours)

    async def _publish(
        self, name: str, storage_class: Object, ours: Mapping[str, Object]
    ) -> Result:
        driver, delay_s = await self._drivers.get(name), _POLL_S
        if driver is None:
            return Result(delay_s)
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError

        parts = csi_topology.of_nodes(name, self._csi_nodes.list(), self._nodes.get)
        desired = {_name(storage_class, segments): segments for segments in parts}
        for gone in sorted(ours.keys() - desired.keys()):
            await self._remove(ours[gone])
        for key, segments in sorted(desired.items()):
            request = csi_pb2.GetCapacityRequest(
                parameters=storage_class.get("parameters"),
                accessible_topology=csi_pb2.Topology(segments=dict(segments)),
            )
            try:
                response = await driver.call(request)
            except CsiError as error:  # The other segments must stay up to date.
                text = f"failed to get the capacity of driver {name} in {dict(segments)}: {error}"
                self.events.event(storage_class, "Warning", "CapacityUnknown", text)
                delay_s = _RETRY_S
            else:
                await self._write(_describe(storage_class, segments, response), ours.get(key))
        return Result(delay_s)

    async def _write(self, new: Object, old: Object | None) -> None:
        if old is None:
            try:
                await self.client.create(CAPACITIES, new)
            except ApiError as error:
                if error.reason != "AlreadyExists":
                    raise
            return
        sizes = {key: new.get(key) for key in ("capacity", "maximumVolumeSize")}
        if any(old.get(key) != value for key, value in sizes.items()):
            kept = {key: value for key, value in {**old, **sizes}.items() if value is not None}
            await self.client.update(CAPACITIES, kept)

    async def _remove(self, capacity: Object) -> None:
        try:
            await self.client.delete(CAPACITIES, meta.name(capacity), NAMESPACE)
        except ApiError as error:
            if error.code != 404:
                raise


def _is_ours(capacity: Object, storage_class: str) -> bool:
    labels = capacity["metadata"].get("labels") or {}
    return MANAGED.items() <= labels.items() and capacity["storageClassName"] == storage_class


def _name(storage_class: Object, segments: Segments) -> str:
    text = f"{storage_class['provisioner']}/{meta.name(storage_class)}/{sorted(segments)}"
    return f"csisc-{hashlib.sha256(text.encode()).hexdigest()[:20]}"


def _describe(storage_class: Object, segments: Segments, response: Any) -> Object:
    name = _name(storage_class, segments)
    labels = MANAGED | {_DRIVER_LABEL: storage_class["provisioner"]}
    capacity: Object = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSIStorageCapacity",
        "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels},
        "storageClassName": meta.name(storage_class),
        "nodeTopology": {"matchLabels": dict(segments)},
        "capacity": size_of(response.available_capacity),
    }
    if response.HasField("maximum_volume_size"):
        capacity["maximumVolumeSize"] = size_of(response.maximum_volume_size.value)
    return capacity
