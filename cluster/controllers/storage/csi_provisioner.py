"""Creates and deletes volumes through CSI drivers, like upstream's external-provisioner.

The topology follows the node that the scheduler selected. A call with an unknown outcome is retried
with the same volume name.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from cluster.client import Client
from cluster.controllers.framework import Context, Watch
from cluster.controllers.storage import csi_drivers, csi_topology
from cluster.controllers.storage.csi_drivers import CsiDrivers
from cluster.controllers.storage.csi_modifier import ATTRIBUTES
from cluster.controllers.storage.provisioner import (
    ProvisionedVolume,
    Provisioner,
    ProvisioningError,
)
from cluster.machinery import quantity
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from cluster.csi.driver import Driver


CSI_NODES = "csinodes.storage.k8s.io"
DELETE_SECRET = (
    "volume.kubernetes.io/provisioner-deletion-secret-name",
    "volume.kubernetes.io/provisioner-deletion-secret-namespace",
)
_SNAPSHOT_GROUP = "snapshot.storage.k8s.io"
_RESCHEDULED = ("RESOURCE_EXHAUSTED",)


class CsiProvisioner(Provisioner):
    """Provisions and deletes volumes by calling CSI drivers.

    It is enabled by `config["csi_folder"]`, the directory that contains the drivers' sockets.
    """

    name = "csi-provisioner"
    account = "csi-controller"
    finalizer = "external-provisioner.volume.kubernetes.io/finalizer"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._drivers = CsiDrivers(context.config["csi_folder"])
        self._csi_nodes, self._nodes = self.informers.of(CSI_NODES), self.informers.of("nodes")

    def watches(self) -> Sequence[Watch]:
        return [*super().watches(), *(Watch(kind, lambda _: ()) for kind in (CSI_NODES, "nodes"))]

    def serves(self, driver: str) -> bool:
        """Whether `driver` has the form of a CSI driver name.

        This does not check that the driver is installed. If it is not, provisioning fails later.
        """
        return bool(driver) and "/" not in driver

    async def is_here(self, driver: str) -> bool:
        return await self._drivers.get(driver) is not None

    async def make(
        self, name: str, claim: Object, storage_class: Object, node: str
    ) -> ProvisionedVolume:
        from cluster.csi.driver import CsiError

        driver = await self._driver(storage_class["provisioner"])
        try:
            return await self._create(driver, name, claim, storage_class, node)
        except ApiError as error:
            if error.code != 404:
                raise
            raise ProvisioningError(str(error)) from error
        except CsiError as error:
            again = bool(node) and error.code in _RESCHEDULED
            raise ProvisioningError(str(error), reschedule=again, after_s=2.0) from error

    async def _driver(self, name: str) -> Driver:
        found = await self._drivers.get(name)
        if found is None:
            raise ProvisioningError(
                f"there is no CSI driver {name} on this manager's host", after_s=5.0
            )
        return found

    async def _create(
        self, driver: Driver, name: str, claim: Object, storage_class: Object, node: str
    ) -> ProvisionedVolume:
        from cluster.csi import capability, csi_pb2

        parameters, spec = storage_class.get("parameters") or {}, claim["spec"]
        kind, rpcs = csi_drivers.fs_type(parameters), csi_pb2.ControllerServiceCapability.RPC
        wanted = capability.of(
            spec["accessModes"],
            block=spec.get("volumeMode") == "Block",
            fs_type=kind,
            options=storage_class.get("mountOptions") or (),
            single_writer=await driver.controller_can(rpcs.SINGLE_NODE_MULTI_WRITER),
        )
        marks = csi_drivers.marks_of_claim(name, claim)
        secret = csi_drivers.secret_ref(parameters, "provisioner", marks)
        size = quantity.value(spec["resources"]["requests"]["storage"])
        request = csi_pb2.CreateVolumeRequest(
            name=name,
            capacity_range=csi_pb2.CapacityRange(required_bytes=size),
            volume_capabilities=[wanted],
            parameters=csi_drivers.plain(parameters) | csi_drivers.about_claim(name, claim),
            secrets=await csi_drivers.secrets(self.client, secret),
            volume_content_source=await content_source(self.client, claim),
            mutable_parameters=await self._attributes(driver, claim),
        )
        if await driver.has_topology():
            topology = await self._topology(driver.name, node, storage_class, name)
            request.accessibility_requirements.CopyFrom(topology)
        volume = (await driver.call(request)).volume
        noted = csi_drivers.note_secret(secret, DELETE_SECRET) | csi_drivers.note_secret(
            csi_drivers.secret_ref(parameters, "controller-modify", marks),
            csi_drivers.MODIFY_SECRET,
        )
        return _made(driver.name, volume, claim, _secrets(parameters, marks), kind, noted)

    async def _attributes(self, driver: Driver, claim: Object) -> dict[str, str]:
        """Return the parameters of the claim's VolumeAttributesClass."""
        name = claim["spec"].get("volumeAttributesClassName")
        if not name:
            return {}
        found = await self.client.get(ATTRIBUTES, name)
        if text := await csi_drivers.why_no_attributes(driver, found):
            raise ProvisioningError(text)
        return found.get("parameters") or {}

    async def _topology(self, driver: str, node: str, storage_class: Object, volume: str) -> Any:
        """Return the topology requirement for a new volume.

        It comes from the selected node if there is one, or else from the StorageClass. Without
        either, all of the driver's segments are allowed.
        """
        from cluster.csi import csi_pb2

        if node:
            here = csi_pb2.Topology(segments=await self._of_node(driver, node))
            return csi_pb2.TopologyRequirement(requisite=[here], preferred=[here])
        parts = csi_topology.allowed(storage_class)
        parts = parts or csi_topology.of_nodes(driver, self._csi_nodes.list(), self._nodes.get)
        found = csi_topology.in_turn(parts, volume)
        found = [csi_pb2.Topology(segments=segments) for segments in found if segments]
        return csi_pb2.TopologyRequirement(requisite=found, preferred=found)

    async def _of_node(self, driver: str, node: str) -> dict[str, str]:
        """Return a node's topology segment: its labels for the keys that the CSI driver
        registered.
        """
        csi_node = await self.informers.ask(CSI_NODES, node)
        listed = ((csi_node or {}).get("spec") or {}).get("drivers") or ()
        keys = next((d.get("topologyKeys") or () for d in listed if d["name"] == driver), None)
        if keys is None:
            raise ProvisioningError(f"driver {driver} is not on node {node}", reschedule=True)
        found = await self.client.get("nodes", node)
        labels = found["metadata"].get("labels") or {}
        return {key: labels[key] for key in keys if key in labels}

    async def unmake(self, volume: Object) -> bool:
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError

        csi, marks = volume["spec"]["csi"], volume["metadata"].get("annotations") or {}
        reference = csi_drivers.noted_secret(marks, DELETE_SECRET)
        driver = await self._driver(csi["driver"])
        try:
            request = csi_pb2.DeleteVolumeRequest(
                volume_id=csi["volumeHandle"],
                secrets=await csi_drivers.secrets(self.client, reference),
            )
            await driver.call(request)
        except CsiError as error:
            if error.code != "NOT_FOUND":
                raise ProvisioningError(str(error), after_s=2.0) from error
        return True


async def content_source(client: Client, claim: Object) -> Any:
    """Return the data source of a new volume. Raises ProvisioningError until it is ready."""
    from cluster.csi import csi_pb2

    source = claim["spec"].get("dataSource") or claim["spec"].get("dataSourceRef")
    if not source:
        return None
    found = csi_pb2.VolumeContentSource()
    namespace, name = claim["metadata"]["namespace"], source["name"]
    if source["kind"] == "PersistentVolumeClaim" and not source.get("apiGroup"):
        other = await client.get("persistentvolumeclaims", name, namespace)
        volume = other["spec"].get("volumeName")
        if (other.get("status") or {}).get("phase") != "Bound":
            raise ProvisioningError(f"the source claim {name} is not bound", after_s=2.0)
        spec = (await client.get("persistentvolumes", volume))["spec"]
        if "csi" not in spec:
            raise ProvisioningError(f"the source claim {name} has no CSI volume")
        found.volume.volume_id = spec["csi"]["volumeHandle"]
        return found
    if source["kind"] == "VolumeSnapshot" and source.get("apiGroup") == _SNAPSHOT_GROUP:
        found.snapshot.snapshot_id = await _snapshot_handle(client, namespace, name)
        return found
    raise ProvisioningError(f"a volume cannot be created from a {source['kind']}", after_s=300.0)


async def _snapshot_handle(client: Client, namespace: str, name: str) -> str:
    from cluster.controllers.storage.snapshots import CONTENTS, SNAPSHOTS

    snapshot = await client.get(SNAPSHOTS, name, namespace)
    status = snapshot.get("status") or {}
    if not status.get("readyToUse"):
        raise ProvisioningError(f"snapshot {name} is not ready to use", after_s=2.0)
    content = await client.get(CONTENTS, status["boundVolumeSnapshotContentName"])
    return str(content["status"]["snapshotHandle"])


def _made(
    driver: str,
    volume: Any,
    claim: Object,
    secrets: Object,
    kind: str,
    annotations: dict[str, str],
) -> ProvisionedVolume:
    """Build a PersistentVolume's CSI source and size from the driver's CreateVolume response."""
    csi: Object = {"driver": driver, "volumeHandle": volume.volume_id}
    if volume.volume_context:
        csi["volumeAttributes"] = dict(volume.volume_context)
    if kind and claim["spec"].get("volumeMode") != "Block":
        csi["fsType"] = kind
    csi |= secrets
    asked = claim["spec"]["resources"]["requests"]["storage"]
    size = str(volume.capacity_bytes or quantity.value(asked))
    return ProvisionedVolume({"csi": csi}, _size(size, asked), _affinity(volume), annotations)


_SECRET_FIELDS = {
    "controllerPublishSecretRef": "controller-publish",
    "nodeStageSecretRef": "node-stage",
    "nodePublishSecretRef": "node-publish",
    "controllerExpandSecretRef": "controller-expand",
    "nodeExpandSecretRef": "node-expand",
}


def _secrets(parameters: dict[str, str], marks: dict[str, str]) -> Object:
    """Return the volume's Secret references, by the name of their spec field."""
    found = {f: csi_drivers.secret_ref(parameters, u, marks) for f, u in _SECRET_FIELDS.items()}
    return {field: reference for field, reference in found.items() if reference is not None}


def _size(made: str, asked: str) -> str:
    """Return the provisioned size, using the claim's notation if it equals the requested size."""
    return asked if quantity.parse(made) == quantity.parse(asked) else made


def _affinity(volume: Any) -> Object | None:
    terms = [
        {
            "matchExpressions": [
                {"key": key, "operator": "In", "values": [value]}
                for key, value in sorted(topology.segments.items())
            ]
        }
        for topology in volume.accessible_topology
    ]
    return {"required": {"nodeSelectorTerms": terms}} if terms else None
