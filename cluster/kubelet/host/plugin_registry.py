"""Registers the plugins whose sockets are in the node's plugin registration directory.

As with upstream's plugin watcher, each socket reports its plugin's type, name and endpoint. The
handler for that type accepts or rejects the plugin, which is then notified.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Protocol

from actors.seams.clock import Clock, next_tick
from actors.tasks import Tasks
from cluster.client import ClientError
from cluster.csi import sockets
from cluster.csi.sockets import Socket
from cluster.kubelet.host.node_paths import KUBELET_ROOT, NodePaths
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from cluster.csi.channel import Channel

log = logging.getLogger(__name__)

_POLL_S = 1.0
_TIMEOUT_S = 10.0
_SERVICE = "/pluginregistration.Registration"


@dataclass(frozen=True)
class Plugin:
    """The information that a plugin reports about itself.

    `socket` is its registration socket, and `endpoint` is the socket of its service.
    """

    type: str
    name: str
    endpoint: str
    versions: tuple[str, ...]
    socket: Socket
    seen: Callable[[str], str]
    """Translates a host path to the plugin's view, because it may run in a pod."""


class PluginRefused(Exception):
    """The plugin was rejected. It is notified of the reason, and retried later."""


class PluginHandler(Protocol):
    """The handler for plugins of one type."""

    async def add(self, plugin: Plugin) -> None:
        """Register a plugin. Raises PluginRefused, ApiError or ClientError."""

    async def remove(self, plugin: Plugin) -> None:
        """Deregister a plugin whose socket is gone.

        The plugin is dropped even if this call fails.
        """


class PluginRegistry:
    def __init__(
        self, clock: Clock, paths: NodePaths, handlers: Mapping[str, PluginHandler]
    ) -> None:
        """Create the registry. `handlers` is keyed by plugin type, such as CSIPlugin."""
        self._clock, self._paths, self._handlers = clock, paths, handlers
        self._folder = paths.on_machine(f"{KUBELET_ROOT}/plugins_registry")
        self._plugins: dict[Socket, Plugin] = {}
        self._pending: set[Socket] = set()
        self._tasks = Tasks(clock)

    def start(self) -> None:
        os.makedirs(self._folder, mode=0o750, exist_ok=True)
        self._tasks.keep("plugin registry", self._run)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _run(self) -> None:
        """Poll the registration directory every second for added and removed plugin sockets."""
        while True:
            found = sockets.listed(self._folder)
            for socket in self._plugins.keys() - found:
                await self._remove(self._plugins.pop(socket))
            for socket in found - self._plugins.keys() - self._pending:
                self._pending.add(socket)
                self._tasks.run("plugin registration", self._register(socket), socket[0])
            await next_tick(self._clock, _POLL_S)

    async def _remove(self, plugin: Plugin) -> None:
        try:
            await self._handlers[plugin.type].remove(plugin)
        except (ApiError, ClientError) as error:
            log.warning("failed to deregister plugin %s: %s", plugin.name, error)

    async def _register(self, socket: Socket) -> None:
        """Register one plugin. This runs in its own task, so a hung plugin cannot block others."""
        from cluster.csi.channel import CallFailed, Channel

        try:
            registrar = Channel(socket[0])
            try:
                await self._ask(registrar, socket)
            finally:
                await registrar.close()
        except (ApiError, ClientError, CallFailed, OSError, PluginRefused) as error:
            log.warning("failed to register the plugin at %s: %s", socket[0], error)
        finally:
            self._pending.discard(socket)

    async def _ask(self, registrar: Channel, socket: Socket) -> None:
        from cluster.csi import registration_pb2 as pb

        path = f"{_SERVICE}/GetInfo"
        info = await registrar.ask(path, pb.InfoRequest(), pb.PluginInfo, _TIMEOUT_S)
        plugin = self._plugin(info, socket)
        try:
            await self._add(plugin)
        except Exception as error:
            await _notify(registrar, str(error))
            raise
        try:
            await _notify(registrar)
        except Exception:
            await self._remove(plugin)
            raise
        self._plugins[socket] = plugin

    def _plugin(self, info: Any, socket: Socket) -> Plugin:
        named = info.endpoint or socket[0]
        endpoint = self._paths.on_machine(named)
        seen = self._paths.in_pods if endpoint != named else str
        versions = tuple(info.supported_versions)
        return Plugin(info.type, info.name, endpoint, versions, socket, seen)

    async def _add(self, plugin: Plugin) -> None:
        handler = self._handlers.get(plugin.type)
        if handler is None:
            known = ", ".join(sorted(self._handlers))
            raise PluginRefused(
                f"plugins of type {plugin.type!r} are not supported; expected {known}"
            )
        await handler.add(plugin)


async def _notify(registrar: Channel, problem: str = "") -> None:
    from cluster.csi import registration_pb2 as pb

    path = f"{_SERVICE}/NotifyRegistrationStatus"
    status = pb.RegistrationStatus(plugin_registered=not problem, error=problem)
    await registrar.ask(path, status, pb.RegistrationStatusResponse, _TIMEOUT_S)
