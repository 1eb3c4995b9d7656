"""The node service of the CSI driver `ebs.csi.aws.com`, which formats and mounts devices."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from typing import Any

from actors.component import Config, Health
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig, Informer
from cluster.cloud.providers.aws import devices
from cluster.cloud.providers.aws.csi_controller import IDENTITY, NAME, ZONE
from cluster.cloud.providers.aws.instances import instance_id
from cluster.csi import csi_pb2 as pb
from cluster.csi.serving import Answer, Refused, serve
from cluster.kubelet.volumes import mounting

VOLUMES_MAX = 25
"""Most instances allow 28 attachments, including network interfaces and the root volume."""


class EbsNode:
    """The component that serves the EBS CSI node service.

    It registers with the kubelet once the node has a provider ID. Its config has `node_name`,
    `client`, `socket` (in the node's plugin registration directory), and optionally `devices` (the
    host's device directory).
    """

    address: str | None = None

    def __init__(self) -> None:
        self._server: Any = None
        self._client: Client | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        self._socket, self._name = config["socket"], config["node_name"]
        self._devices = config.get("devices") or "/dev"
        self._client = Client(ClientConfig.from_dict(config["client"]), seams, "ebs-csi-node")
        self._tasks = Tasks(seams.clock)
        self._node_id, self._zone = "", ""
        self._tasks.keep("ebs node", self._register, self._name)

    async def stop(self) -> None:
        if self._client is None:
            return
        await self._tasks.stop()
        if self._server is not None:
            await self._server.stop(grace=1.0)
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._socket)
        await self._client.close()

    async def health(self) -> Health:
        return Health(self._client is not None)

    async def _register(self) -> None:
        """Wait for the cloud-node controller to set the provider ID, then start serving."""
        assert self._client is not None
        known = asyncio.Event()

        def look(_kind: str, _old: Any, node: Any) -> None:
            provider_id = ((node or {}).get("spec") or {}).get("providerID") or ""
            if instance_id(provider_id):
                *_, self._zone, self._node_id = provider_id.split("/")
                known.set()

        own = Informer(self._client, "nodes", field_selector=f"metadata.name={self._name}")
        own.subscribe(look)
        own.start()
        try:
            await known.wait()
        finally:
            await own.stop()
        self._server = await serve(self._socket, self._answers(), registered_as=NAME)

    def _answers(self) -> dict[str, Answer]:
        return IDENTITY | {
            "NodeGetInfo": self._info, "NodeGetCapabilities": _capabilities,
            "NodeStageVolume": self._stage, "NodeUnstageVolume": self._unstage,
            "NodePublishVolume": self._publish, "NodeUnpublishVolume": self._unpublish,
            "NodeExpandVolume": self._expand, "NodeGetVolumeStats": _stats,
        }  # fmt: skip

    async def _info(self, _request: Any) -> Any:
        return pb.NodeGetInfoResponse(
            node_id=self._node_id,
            max_volumes_per_node=VOLUMES_MAX,
            accessible_topology=pb.Topology(segments={ZONE: self._zone}),
        )

    async def _find(self, request: Any) -> str:
        device = request.publish_context.get("devicePath") or "/dev/none"
        found: str = await _in_thread(devices.find, self._devices, request.volume_id, device)
        return found

    async def _stage(self, request: Any) -> Any:
        """Mount the device. Block volumes need no staging, as each pod gets the device itself."""
        if request.volume_capability.HasField("mount"):
            wanted = request.volume_capability.mount
            options, device = [*wanted.mount_flags], await self._find(request)
            target = request.staging_target_path
            await _in_thread(mounting.mount_device, device, target, wanted.fs_type, options)
        return pb.NodeStageVolumeResponse()

    async def _unstage(self, request: Any) -> Any:
        await _in_thread(devices.leave, request.staging_target_path)
        return pb.NodeUnstageVolumeResponse()

    async def _publish(self, request: Any) -> Any:
        is_block = request.volume_capability.HasField("block")
        source = await self._find(request) if is_block else request.staging_target_path
        reads = request.readonly
        await _in_thread(lambda: devices.bind(source, request.target_path, read_only=reads))
        return pb.NodePublishVolumeResponse()

    async def _unpublish(self, request: Any) -> Any:
        await _in_thread(devices.leave, request.target_path)
        return pb.NodeUnpublishVolumeResponse()

    async def _expand(self, request: Any) -> Any:
        if not request.volume_capability.HasField("block"):
            await _in_thread(devices.grow, request.volume_path)
        return pb.NodeExpandVolumeResponse(capacity_bytes=request.capacity_range.required_bytes)


async def _in_thread(work: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return await asyncio.to_thread(work, *arguments)
    except OSError as error:
        raise Refused("INTERNAL", str(error)) from error


async def _capabilities(_request: Any) -> Any:
    kinds = pb.NodeServiceCapability.RPC
    wanted = (kinds.STAGE_UNSTAGE_VOLUME, kinds.EXPAND_VOLUME, kinds.GET_VOLUME_STATS)
    found = [pb.NodeServiceCapability(rpc=kinds(type=kind)) for kind in wanted]
    return pb.NodeGetCapabilitiesResponse(capabilities=found)


async def _stats(request: Any) -> Any:
    found = await _in_thread(os.statvfs, request.volume_path)
    size, free = found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize
    usage = pb.VolumeUsage(available=free, total=size, used=size - free, unit=pb.VolumeUsage.BYTES)
    return pb.NodeGetVolumeStatsResponse(usage=[usage])
