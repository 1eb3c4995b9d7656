"""Creates and deletes volumes through CSI drivers, like upstream's external-provisioner.

The topology follows the node that the scheduler selected. A call with an unknown outcome is retried
with the same volume name.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from cluster.controllers import finalizers
from cluster.controllers.framework import Context, Result, Watch
from cluster.controllers.storage import csi_drivers, csi_sources, csi_topology
from cluster.controllers.storage.csi_attacher import ATTACHMENTS
from cluster.controllers.storage.csi_drivers import CsiDrivers, InvalidParameters
from cluster.controllers.storage.csi_modifier import ATTRIBUTES
from cluster.controllers.storage.provisioner import (
    CLAIMS,
    OutcomeUnknown,
    ProvisionedVolume,
    Provisioner,
    ProvisioningError,
)
from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from cluster.csi.driver import Driver


CSI_NODES = "csinodes.storage.k8s.io"
_CLONED = "PersistentVolumeClaim:"
"""The prefix of the keys of claims that are the source of a clone."""
DELETE_SECRET = (
    "volume.kubernetes.io/provisioner-deletion-secret-name",
    "volume.kubernetes.io/provisioner-deletion-secret-namespace",
)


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
        self._attachments = self.informers.indexed(ATTACHMENTS, "volume key", _volume_keys)
        self._claims.add_index(csi_sources.INDEX, csi_sources.pending_sources)

    def watches(self) -> Sequence[Watch]:
        cached = (Watch(kind, lambda _: ()) for kind in (CSI_NODES, "nodes"))
        own = Watch(ATTACHMENTS, _volume_keys), Watch(CLAIMS, _source_keys)
        return [*super().watches(), *own, *cached]

    async def reconcile(self, key: str) -> Result | None:
        if not key.startswith(_CLONED):
            return await super().reconcile(key)
        source = self._claims.get(key.removeprefix(_CLONED))
        if source is not None and not self._claims.by_index(csi_sources.INDEX, key):
            await finalizers.remove(self.client, CLAIMS, source, csi_sources.CLONING)
        return None

    def driver_of(self, volume: Object) -> str:
        return super().driver_of(volume) or (volume["spec"].get("csi") or {}).get("driver", "")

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

        if claim["spec"].get("selector"):
            raise ProvisioningError("a claim with a selector is not provisioned")
        driver = await self._driver(storage_class["provisioner"])
        try:
            return await self._create(driver, name, claim, storage_class, node)
        except ApiError as error:
            if error.code != 404:
                raise
            raise ProvisioningError(str(error)) from error
        except InvalidParameters as error:
            raise ProvisioningError(str(error)) from error
        except CsiError as error:
            is_full = error.code == "RESOURCE_EXHAUSTED"
            if not error.is_final and not is_full:
                raise OutcomeUnknown(str(error), after_s=2.0) from error
            again = bool(node) and is_full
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
        single_writer = await driver.controller_can(rpcs.SINGLE_NODE_MULTI_WRITER)
        capabilities = [
            capability.of(
                [mode],
                block=spec.get("volumeMode") == "Block",
                fs_type=kind,
                options=storage_class.get("mountOptions") or (),
                single_writer=single_writer,
            )
            for mode in spec["accessModes"]
        ]
        marks = csi_drivers.marks_of_claim(name, claim)
        secret = csi_drivers.secret_ref(parameters, "provisioner", marks)
        size = quantity.value(spec["resources"]["requests"]["storage"])
        request = csi_pb2.CreateVolumeRequest(
            name=name,
            capacity_range=csi_pb2.CapacityRange(required_bytes=size),
            volume_capabilities=capabilities,
            parameters=csi_drivers.plain(parameters) | csi_drivers.about_claim(name, claim),
            secrets=await csi_drivers.secrets(self.client, secret),
            volume_content_source=await csi_sources.resolve(self.client, driver, claim),
            mutable_parameters=await self._attributes(driver, claim),
        )
        if await driver.has_topology():
            topology = await self._topology(driver.name, node, storage_class, name)
            request.accessibility_requirements.CopyFrom(topology)
        noted = csi_drivers.note_secret(secret, DELETE_SECRET) | csi_drivers.note_secret(
            csi_drivers.secret_ref(parameters, "controller-modify", marks),
            csi_drivers.MODIFY_SECRET,
        )
        references = _secrets(parameters, marks)
        volume = await _create_checked(driver, request)
        return _made(driver.name, volume, claim, references, kind, noted)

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
        from cluster.csi.driver import CsiError

        for attachment in self._attachments.by_index("volume key", f"volume:{meta.name(volume)}"):
            node = attachment["spec"]["nodeName"]
            raise ProvisioningError(f"the volume is still attached to node {node}")
        csi, marks = volume["spec"]["csi"], volume["metadata"].get("annotations") or {}
        reference = csi_drivers.noted_secret(marks, DELETE_SECRET)
        driver = await self._driver(csi["driver"])
        try:
            secrets = await csi_drivers.secrets(self.client, reference)
        except InvalidParameters:
            secrets = {}  # The Secret is often deleted with the claim's namespace.
        try:
            await _delete(driver, csi["volumeHandle"], secrets)
        except CsiError as error:
            if error.code != "NOT_FOUND":
                raise ProvisioningError(str(error), after_s=2.0) from error
        return True


def _source_keys(claim: Object) -> list[str]:
    keys = [key for key in csi_sources.pending_sources(claim) if key.startswith(_CLONED)]
    if csi_sources.CLONING in meta.finalizers(claim):
        keys.append(_CLONED + meta.key(claim))
    return keys


def _volume_keys(attachment: Object) -> list[str]:
    name = attachment["spec"]["source"].get("persistentVolumeName")
    return [f"volume:{name}"] if name else []


async def _create_checked(driver: Driver, request: Any) -> Any:
    """Create a volume, and delete it again if it is too small or lacks the requested content."""
    volume = (await driver.call(request)).volume
    if 0 < volume.capacity_bytes < request.capacity_range.required_bytes:
        problem = f"of only {volume.capacity_bytes} bytes"
    elif request.HasField("volume_content_source") and not volume.HasField("content_source"):
        problem = "without the content of its data source"
    else:
        return volume
    await _delete(driver, volume.volume_id, request.secrets)
    raise ProvisioningError(f"the driver {driver.name} created a volume {problem}")


async def _delete(driver: Driver, handle: str, secrets: Mapping[str, str]) -> None:
    from cluster.csi import csi_pb2

    await driver.call(csi_pb2.DeleteVolumeRequest(volume_id=handle, secrets=secrets))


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
    size = csi_drivers.size_of(volume.capacity_bytes, asked)
    return ProvisionedVolume({"csi": csi}, size, _affinity(volume), annotations)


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
