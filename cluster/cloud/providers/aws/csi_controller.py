"""The controller service of the CSI driver `ebs.csi.aws.com`, run with each controller manager.

Its names, StorageClass parameters and topology keys match upstream's driver.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from cluster.cloud.interface import CloudError
from cluster.cloud.providers.aws import objects
from cluster.cloud.providers.aws.api import Aws, AwsError, Settings
from cluster.cloud.providers.aws.volumes import GIB, Conflict, Volumes
from cluster.csi import csi_pb2 as pb
from cluster.csi.serving import Answer, Refused, serve

NAME = objects.DRIVER
ZONE = "topology.ebs.csi.aws.com/zone"
VERSION = "1"
_CODES = {
    "InvalidVolume.NotFound": "NOT_FOUND",
    "InvalidSnapshot.NotFound": "NOT_FOUND",
    "InvalidInstanceID.NotFound": "NOT_FOUND",
    "VolumeInUse": "FAILED_PRECONDITION",
    "IncorrectState": "FAILED_PRECONDITION",
    "InvalidParameterValue": "INVALID_ARGUMENT",
    "InvalidParameterCombination": "INVALID_ARGUMENT",
    "AttachmentLimitExceeded": "RESOURCE_EXHAUSTED",
    "VolumeLimitExceeded": "RESOURCE_EXHAUSTED",
    "InsufficientVolumeCapacity": "RESOURCE_EXHAUSTED",
}
_PARAMETERS: dict[str, tuple[str, Callable[[str], Any]]] = {
    "type": ("VolumeType", str),
    "iops": ("Iops", int),
    "throughput": ("Throughput", int),
    "encrypted": ("Encrypted", lambda text: text == "true"),
    "kmskeyid": ("KmsKeyId", str),
}
_ABOUT = {
    "csi.storage.k8s.io/pvc/name": "kubernetes.io/created-for/pvc/name",
    "csi.storage.k8s.io/pvc/namespace": "kubernetes.io/created-for/pvc/namespace",
    "csi.storage.k8s.io/pv/name": "kubernetes.io/created-for/pv/name",
}


class EbsController:
    """The component that serves the EBS CSI controller service.

    Its config has `socket`, `cluster_name` and `cloud_config` (see `Settings`).
    """

    address: str | None = None

    def __init__(self) -> None:
        self._server: Any = None

    async def start(self, seams: Seams, config: Config) -> None:
        self._socket = config["socket"]
        aws = Aws(Settings.parse(config["cloud_config"]), config["cluster_name"])
        self._volumes = Volumes(aws, seams.clock)
        self._server = await serve(self._socket, self._answers())

    async def stop(self) -> None:
        if self._server is not None:
            await self._server.stop(grace=1.0)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._socket)

    async def health(self) -> Health:
        return Health(self._server is not None)

    def _answers(self) -> dict[str, Answer]:
        own = {
            "CreateVolume": self._create, "DeleteVolume": self._delete,
            "ControllerPublishVolume": self._attach, "ControllerUnpublishVolume": self._detach,
            "ControllerExpandVolume": self._expand, "CreateSnapshot": self._snapshot,
            "DeleteSnapshot": self._delete_snapshot,
            "ControllerGetCapabilities": capabilities,
        }  # fmt: skip
        return IDENTITY | {method: _translated(answer) for method, answer in own.items()}

    async def _create(self, request: Any) -> Any:
        size_gib = -(-max(request.capacity_range.required_bytes, 1) // GIB)
        options, tags = arguments(dict(request.parameters))
        if source := request.volume_content_source.snapshot.snapshot_id:
            options["SnapshotId"] = source
        elif request.volume_content_source.HasField("volume"):
            raise Refused("INVALID_ARGUMENT", "EBS volumes are not cloned: take a snapshot")
        made = await self._volumes.create(request.name, size_gib, _zone(request), options, tags)
        volume = pb.Volume(volume_id=made["VolumeId"], capacity_bytes=made["Size"] * GIB)
        volume.accessible_topology.append(pb.Topology(segments={ZONE: made["AvailabilityZone"]}))
        volume.content_source.CopyFrom(request.volume_content_source)
        return pb.CreateVolumeResponse(volume=volume)

    async def _delete(self, request: Any) -> Any:
        await self._volumes.delete(request.volume_id)
        return pb.DeleteVolumeResponse()

    async def _attach(self, request: Any) -> Any:
        device = await self._volumes.attach(request.volume_id, request.node_id)
        return pb.ControllerPublishVolumeResponse(publish_context={"devicePath": device})

    async def _detach(self, request: Any) -> Any:
        await self._volumes.detach(request.volume_id, request.node_id)
        return pb.ControllerUnpublishVolumeResponse()

    async def _expand(self, request: Any) -> Any:
        size_gib = -(-request.capacity_range.required_bytes // GIB)
        size_bytes = await self._volumes.grow(request.volume_id, size_gib) * GIB
        return pb.ControllerExpandVolumeResponse(
            capacity_bytes=size_bytes, node_expansion_required=True
        )

    async def _snapshot(self, request: Any) -> Any:
        found = await self._volumes.snapshot(request.name, request.source_volume_id, {})
        snapshot = pb.Snapshot(
            snapshot_id=found["SnapshotId"], source_volume_id=request.source_volume_id
        )
        snapshot.creation_time.FromDatetime(found["StartTime"])
        snapshot.size_bytes = found["VolumeSize"] * GIB
        snapshot.ready_to_use = found["State"] == "completed"
        return pb.CreateSnapshotResponse(snapshot=snapshot)

    async def _delete_snapshot(self, request: Any) -> Any:
        await self._volumes.delete_snapshot(request.snapshot_id)
        return pb.DeleteSnapshotResponse()


def arguments(parameters: dict[str, str]) -> tuple[dict[str, Any], dict[str, str]]:
    """Convert StorageClass parameters to CreateVolume arguments and tags. Raises Refused."""
    options: dict[str, Any] = {"VolumeType": "gp3"}
    tags = {}
    for name, text in parameters.items():
        if name in _ABOUT:
            tags[_ABOUT[name]] = text
        elif name.lower() in _PARAMETERS:
            key, convert = _PARAMETERS[name.lower()]
            options[key] = convert(text)
        else:
            known = "type, iops, throughput, encrypted, kmsKeyId"
            raise Refused("INVALID_ARGUMENT", f"unknown parameter {name}: expected one of {known}")
    return options, tags


def _zone(request: Any) -> str:
    wanted = request.accessibility_requirements
    for topology in (*wanted.preferred, *wanted.requisite):
        if zone := topology.segments.get(ZONE):
            return str(zone)
    raise Refused("RESOURCE_EXHAUSTED", "no node has a zone label")


def _translated(answer: Answer) -> Answer:
    """Wrap a handler so that AWS errors become CSI errors."""

    async def asked(request: Any) -> Any:
        try:
            return await answer(request)
        except Conflict as error:
            attaches = type(request) is pb.ControllerPublishVolumeRequest
            code = "FAILED_PRECONDITION" if attaches else "ALREADY_EXISTS"
            raise Refused(code, str(error)) from error
        except AwsError as error:
            raise Refused(_CODES.get(error.code, "INTERNAL"), str(error)) from error
        except CloudError as error:
            raise Refused("UNAVAILABLE", str(error)) from error

    return asked


async def capabilities(_request: Any) -> Any:
    kinds = pb.ControllerServiceCapability.RPC
    wanted = (
        kinds.CREATE_DELETE_VOLUME, kinds.PUBLISH_UNPUBLISH_VOLUME, kinds.EXPAND_VOLUME,
        kinds.CREATE_DELETE_SNAPSHOT,
    )  # fmt: skip
    found = [pb.ControllerServiceCapability(rpc=kinds(type=kind)) for kind in wanted]
    return pb.ControllerGetCapabilitiesResponse(capabilities=found)


async def _info(_request: Any) -> Any:
    return pb.GetPluginInfoResponse(name=NAME, vendor_version=VERSION)


async def _plugin(_request: Any) -> Any:
    services = pb.PluginCapability.Service
    wanted = (services.CONTROLLER_SERVICE, services.VOLUME_ACCESSIBILITY_CONSTRAINTS)
    found = [pb.PluginCapability(service=services(type=kind)) for kind in wanted]
    return pb.GetPluginCapabilitiesResponse(capabilities=found)


async def _probe(_request: Any) -> Any:
    return pb.ProbeResponse()


IDENTITY: dict[str, Answer] = {
    "GetPluginInfo": _info,
    "GetPluginCapabilities": _plugin,
    "Probe": _probe,
}
"""The Identity methods, which both services of the driver provide."""
