"""Manages the node's device plugins, and allocates their devices as extended resources."""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from actors import tasks
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.kubelet.devices import allocations
from cluster.kubelet.devices import device_plugin_pb2 as pb
from cluster.kubelet.devices.allocation_records import AllocationRecords
from cluster.kubelet.devices.allocations import Allocation, Step
from cluster.kubelet.devices.claims import DevicesNotReady
from cluster.kubelet.devices.inventory import Inventory
from cluster.kubelet.devices.kubelet_socket import KubeletSocket
from cluster.kubelet.host.node_paths import NodePaths
from cluster.kubelet.host.plugin_registry import Plugin, PluginRefused
from cluster.machinery.extended_resources import is_extended
from cluster.machinery.meta import Object

if TYPE_CHECKING:
    from cluster.kubelet.devices.device_plugin import DevicePlugin


log = logging.getLogger(__name__)

VERSION = "v1beta1"


class DevicePlugins:
    """Manages a node's device plugins.

    It also implements `PluginHandler`, for plugins that register through the plugin registry
    directory.
    """

    def __init__(
        self, seams: Seams, data_dir: str, paths: NodePaths, wake: Callable[[str], None]
    ) -> None:
        """Create the manager. `wake(uid)` is called when the state of a pod's devices changes."""
        self._clock, self._wake, self._paths = seams.clock, wake, paths
        self._folder = os.path.join(data_dir, "device-plugins")
        self._records = AllocationRecords(data_dir)
        self.inventory = Inventory(self._records.resources)
        self._plugins: dict[str, DevicePlugin] = {}
        self._followed: dict[str, asyncio.Task[None]] = {}
        self._allotting = asyncio.Lock()
        self._socket = KubeletSocket(
            seams.clock,
            self._folder,
            os.path.join(data_dir, "device-registration.sock"),
            f"{VERSION}.Registration",
            {"Register": (pb.RegisterRequest, self._register)},
        )
        self._tasks = Tasks(seams.clock)

    def start(self) -> None:
        self._socket.start()

    async def stop(self) -> None:
        await self._socket.stop()
        await self._tasks.stop()
        for plugin in self._plugins.values():
            await plugin.close()

    # -- plugins -----------------------------------------------------------------------------

    async def _register(self, request: Any) -> Any:
        if request.version != VERSION:
            text = f"requested API version {request.version!r} is not supported by kubelet"
            raise ValueError(f"{text}. Supported version is {VERSION!r}")
        socket = os.path.join(self._folder, request.endpoint.lstrip("/"))
        await self._connect(request.resource_name, socket)
        return pb.Empty()

    async def add(self, plugin: Plugin) -> None:
        if VERSION not in plugin.versions:
            raise PluginRefused(f"the plugin supports versions {plugin.versions}, not {VERSION}")
        try:
            await self._connect(plugin.name, plugin.endpoint)
        except ValueError as error:
            raise PluginRefused(str(error)) from error

    async def remove(self, plugin: Plugin) -> None:
        await self._disconnect(plugin.name)
        self._left(plugin.name)

    async def _connect(self, resource: str, socket: str) -> None:
        from cluster.csi.channel import CallFailed
        from cluster.kubelet.devices.device_plugin import DevicePlugin

        if not is_extended(resource):
            raise ValueError(f"the ResourceName {resource!r} is invalid")
        plugin = DevicePlugin(socket, resource)
        try:
            await plugin.connect()
        except CallFailed as error:
            await plugin.close()
            raise ValueError(f"failed to get device plugin options: {error}") from error
        await self._disconnect(resource)
        self._records.know(resource)
        self._plugins[resource] = plugin
        self._followed[resource] = self._tasks.run("device plugin", self._follow(plugin), resource)

    async def _disconnect(self, resource: str) -> None:
        if (task := self._followed.pop(resource, None)) is not None:
            await tasks.end(task)
        if (plugin := self._plugins.pop(resource, None)) is not None:
            await plugin.close()

    def _left(self, resource: str) -> None:
        self._tell(resource, self.inventory.plugin_left(resource, self._clock.now()))

    async def _follow(self, plugin: DevicePlugin) -> None:
        from cluster.csi.channel import CallFailed

        resource = plugin.resource
        try:
            async for devices in plugin.devices():
                self._tell(resource, self.inventory.update(resource, devices))
        except CallFailed as error:
            log.warning("lost the device plugin for %s: %s", resource, error)
        self._left(resource)

    def _tell(self, resource: str, devices: set[str]) -> None:
        """Trigger a sync of the pods whose devices changed health."""
        for uid in self._records.users(resource, devices):
            self._wake(uid)

    def amounts(self) -> tuple[dict[str, str], dict[str, str]]:
        """Return the node's capacity and allocatable amounts of device plugin resources."""
        return self.inventory.capacity(self._clock.now()), self.inventory.allocatable()

    # -- pods ----------------------------------------------------------------------------------

    def uids(self) -> set[str]:
        return self._records.pods()

    def given(self, uid: str, container: str) -> Sequence[Allocation]:
        return self._records.of_pod(uid).get(container, ())

    def drop(self, uid: str) -> None:
        """Release a pod's devices."""
        self._records.drop(uid)

    async def allot(self, pod: Object) -> None:
        """Allocate and persist the devices that a pod still lacks. Raises DevicesNotReady."""
        if self._next_step(pod) is None:
            return
        async with self._allotting:
            while (step := self._next_step(pod)) is not None:
                allocation = await self._allocate(step)
                self._records.add(pod["metadata"]["uid"], step.container, allocation)

    def _next_step(self, pod: Object) -> Step | None:
        """Return the pod's next unallocated request, ignoring resources that have no plugin."""
        given = self._records.of_pod(pod["metadata"]["uid"])
        return allocations.next_step(pod, given, self.inventory.resources)

    async def _allocate(self, step: Step) -> Allocation:
        from cluster.csi.channel import CallFailed

        try:
            healthy = self.inventory.healthy(step.resource)
            found = allocations.candidates(step, healthy, self._records.used(step.resource))
            plugin = self._plugins[step.resource]  # It exists, since its devices are healthy.
            needed = allocations.must_have(step, found)
            preferred = await plugin.prefer(found, needed, step.amount)
            chosen = allocations.choose(step, found, preferred)
            return await plugin.allocate(chosen, self._paths.on_machine)
        except (CallFailed, ValueError) as error:
            raise DevicesNotReady(str(error)) from error

    async def before_start(self, pod: Object, container: Object) -> Sequence[Allocation]:
        """Prepare a container's devices for a start, and return their allocations.

        Raises DevicesNotReady.
        """
        await self.allot(pod)  # Static pods skip admission and have no devices yet.
        given = self.given(pod["metadata"]["uid"], container["name"])
        for each in given:
            if (plugin := self._plugins.get(each.resource)) is not None:
                await _tell_start(plugin, each.devices)
        return given

    def status(self, uid: str, container: str) -> list[Object]:
        """Return the entries of a container's allocatedResourcesStatus."""
        return [
            {"name": each.resource, "resources": [self._health(each, d) for d in each.devices]}
            for each in self.given(uid, container)
        ]

    def _health(self, given: Allocation, device: str) -> Object:
        is_healthy = self.inventory.is_healthy(given.resource, device)
        return {"resourceID": device, "health": "Healthy" if is_healthy else "Unhealthy"}


async def _tell_start(plugin: DevicePlugin, devices: Sequence[str]) -> None:
    from cluster.csi.channel import CallFailed

    try:
        await plugin.before_start(devices)
    except CallFailed as error:
        raise DevicesNotReady(f"device plugin {error}") from error
