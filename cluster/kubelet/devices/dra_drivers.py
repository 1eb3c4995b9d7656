"""The DRA drivers that have registered with this node.

During an upgrade a driver may have several instances. The newest connected one is used.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING, Any

from actors import tasks
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.csi.sockets import Socket
from cluster.kubelet.devices.claims import DevicesNotReady
from cluster.kubelet.devices.slices import SliceRemoval
from cluster.kubelet.host.plugin_registry import Plugin, PluginRefused

if TYPE_CHECKING:
    from cluster.kubelet.devices.dra_driver import DraDriver

log = logging.getLogger(__name__)

VERSIONS = {"v1.DRAPlugin": "v1", "v1beta1.DRAPlugin": "v1beta1"}
"""The API version of each supported service."""
_HEALTH_RETRY_S = 5.0


class DraDrivers:
    """The `PluginHandler` for DRA drivers."""

    def __init__(
        self,
        seams: Seams,
        slices: SliceRemoval,
        on_change: Callable[[], None],
        on_health: Callable[[str, Sequence[Any] | None], None],
    ) -> None:
        """Create the registry of drivers.

        `on_health(driver, devices)` is called with each health report, and with None when a driver
        stops reporting.
        """
        self._clock, self._slices = seams.clock, slices
        self._on_change, self._on_health = on_change, on_health
        self._by_socket: dict[Socket, DraDriver] = {}
        self._followed: dict[Socket, list[asyncio.Task[None]]] = {}
        self._tasks = Tasks(seams.clock)

    async def stop(self) -> None:
        await self._tasks.stop()
        for driver in self._by_socket.values():
            await driver.close()

    def get(self, name: str) -> DraDriver:
        """Return a driver by name. Raises DevicesNotReady."""
        found = [driver for driver in reversed(self._by_socket.values()) if driver.name == name]
        if not found:
            raise DevicesNotReady(f"DRA driver {name} is not registered")
        return next((driver for driver in found if driver.is_connected), found[0])

    async def add(self, plugin: Plugin) -> None:
        from cluster.kubelet.devices.dra_driver import DraDriver

        version = next((VERSIONS[each] for each in plugin.versions if each in VERSIONS), None)
        if version is None:
            told, known = ", ".join(plugin.versions) or "none", ", ".join(VERSIONS)
            raise PluginRefused(f"the driver offers {told}, but this kubelet supports {known}")
        driver = DraDriver(plugin.endpoint, plugin.name, version)
        self._by_socket[plugin.socket] = driver
        self._followed[plugin.socket] = [
            self._tasks.keep("device driver", lambda: self._follow(driver), plugin.name),
            self._tasks.keep("device health", lambda: self._watch_health(driver), plugin.name),
        ]
        self._on_change()

    async def remove(self, plugin: Plugin) -> None:
        await tasks.end(*self._followed.pop(plugin.socket))
        await self._by_socket.pop(plugin.socket).close()
        await self._tell_slices(plugin.name)

    async def _follow(self, driver: DraDriver) -> None:
        async for is_connected in driver.connections():
            driver.is_connected = is_connected
            await self._tell_slices(driver.name)

    async def _tell_slices(self, name: str) -> None:
        if any(d.is_connected for d in self._by_socket.values() if d.name == name):
            await self._slices.driver_is_back(name)
        else:
            self._slices.driver_left(name)

    async def _watch_health(self, driver: DraDriver) -> None:
        """Watch a driver's device health reports, reconnecting periodically if the stream fails."""
        while True:
            async for devices in _until_it_fails(driver):
                self._on_health(driver.name, devices)
            self._on_health(driver.name, None)
            await self._clock.sleep(_HEALTH_RETRY_S)


async def _until_it_fails(driver: DraDriver) -> AsyncIterator[Sequence[Any]]:
    from cluster.csi.channel import CallFailed

    try:
        async for devices in driver.health():
            yield devices
    except CallFailed as error:
        log.debug("device driver %s does not report health: %s", driver.name, error)
