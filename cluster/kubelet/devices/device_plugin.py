"""The client for a device plugin (v1beta1). It loads gRPC, so import it only when needed."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

from cluster.csi.channel import Channel
from cluster.kubelet.devices import device_plugin_pb2 as pb
from cluster.kubelet.devices.allocations import Allocation

_SERVICE = "/v1beta1.DevicePlugin"
_TIMEOUT_S = 30.0


class DevicePlugin(Channel):
    """A client for the device plugin that provides `resource`. Failed calls raise CallFailed."""

    def __init__(self, socket: str, resource: str) -> None:
        super().__init__(socket)
        self.resource = resource
        self._options = pb.DevicePluginOptions()

    async def connect(self) -> None:
        self._options = await self._call(
            "GetDevicePluginOptions", pb.Empty(), "DevicePluginOptions"
        )

    async def _call(self, method: str, request: Any, answer: str = "") -> Any:
        kind = getattr(pb, answer or type(request).__name__.replace("Request", "Response"))
        return await self.ask(f"{_SERVICE}/{method}", request, kind, _TIMEOUT_S)

    async def devices(self) -> AsyncIterator[dict[str, bool]]:
        """Yield the health of all devices whenever it changes."""
        path = f"{_SERVICE}/ListAndWatch"
        async for answer in self.follow(path, pb.Empty(), pb.ListAndWatchResponse):
            yield {device.ID: device.health == "Healthy" for device in answer.devices}

    async def prefer(
        self, available: Sequence[str], needed: Sequence[str], amount: int
    ) -> list[str]:
        """Ask the plugin to choose `amount` devices from `available` (GetPreferredAllocation).

        The choice must include the devices in `needed`.
        """
        if not self._options.get_preferred_allocation_available:
            return []
        wanted = pb.ContainerPreferredAllocationRequest(
            available_deviceIDs=available, must_include_deviceIDs=needed, allocation_size=amount
        )
        request = pb.PreferredAllocationRequest(container_requests=[wanted])
        answer = await self._call("GetPreferredAllocation", request)
        return [device for each in answer.container_responses for device in each.deviceIDs]

    async def allocate(
        self, devices: Sequence[str], on_machine: Callable[[str], str]
    ) -> Allocation:
        """Call the plugin's Allocate method. `on_machine` translates its paths to host paths."""
        wanted = pb.ContainerAllocateRequest(devices_ids=devices)
        answer = await self._call("Allocate", pb.AllocateRequest(container_requests=[wanted]))
        given = next(iter(answer.container_responses), pb.ContainerAllocateResponse())
        return Allocation(
            self.resource,
            list(devices),
            dict(given.envs),
            [
                {
                    "hostPath": on_machine(mount.host_path),
                    "containerPath": mount.container_path,
                    "options": ["ro"] if mount.read_only else [],
                }
                for mount in given.mounts
            ],
            [
                {
                    "hostPath": on_machine(node.host_path),
                    "path": node.container_path,
                    "permissions": node.permissions,
                }
                for node in given.devices
            ],
            dict(given.annotations),
            [device.name for device in given.cdi_devices],
        )

    async def before_start(self, devices: Sequence[str]) -> None:
        """Call PreStartContainer if the plugin requires it. Runs before every container start."""
        if self._options.pre_start_required:
            request = pb.PreStartContainerRequest(devices_ids=devices)
            await self._call("PreStartContainer", request)
