"""The CSI drivers that have registered with this node, and their entries in the CSINode.

Each driver reports its ID for this node, the node's topology and its volume limit.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from actors.seams import Seams
from actors.seams.clock import next_tick
from actors.tasks import Tasks
from cluster.client import Client, ClientError
from cluster.csi.sockets import Socket
from cluster.kubelet.host.plugin_registry import Plugin, PluginRefused
from cluster.machinery.csi_names import NODE_IDS
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from cluster.csi.driver import Driver


log = logging.getLogger(__name__)

CSI_NODES = "csinodes.storage.k8s.io"
_PERIOD_S = 1.0
_MAX_LIMIT = 2**31 - 1


class CsiDrivers:
    def __init__(
        self,
        client: Client,
        seams: Seams,
        node: str,
        on_change: Callable[[], None],
        period_s: Callable[[str], float | None] = lambda _name: None,
    ) -> None:
        """Create the registry. `period_s` returns how often to refresh a driver's volume limit."""
        self._client, self._seams, self._node = client, seams, node
        self._on_change, self._period_s = on_change, period_s
        self._asked_s: dict[str, float] = {}
        self._told: dict[str, list[Object]] = {}
        """Each driver's CSINode entry by name, or an empty list once the driver is gone."""
        self._lock = asyncio.Lock()
        """Guards the CSINode, because drivers register concurrently."""
        self._by_socket: dict[Socket, Driver] = {}
        self._tasks = Tasks(seams.clock)

    def get(self, name: str) -> Driver | None:
        """Return a driver by name. During an upgrade, the latest registration wins."""
        return next((d for d in reversed(self._by_socket.values()) if d.name == name), None)

    def start(self) -> None:
        self._tasks.keep("csi drivers", self._run)

    async def stop(self) -> None:
        await self._tasks.stop()
        for driver in self._by_socket.values():
            await driver.close()

    async def _run(self) -> None:
        while True:
            for driver in list(self._by_socket.values()):
                await self._ask_again(driver)
            await next_tick(self._seams.clock, _PERIOD_S)

    async def _ask_again(self, driver: Driver) -> None:
        """Refresh a driver's volume limit, which can change when other disks are attached."""
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError

        now_s, period_s = self._seams.clock.now(), self._period_s(driver.name)
        last_s = self._asked_s.setdefault(driver.name, now_s)
        if period_s is None or now_s - last_s < period_s:
            return
        self._asked_s[driver.name] = now_s
        try:
            info = await driver.call(csi_pb2.NodeGetInfoRequest())
            if [entry(driver.name, info)] != self._told.get(driver.name):
                await self._tell(driver.name, info)
        except (ApiError, ClientError, CsiError, PluginRefused) as error:
            log.warning("failed to refresh the node info of CSI driver %s: %s", driver.name, error)

    async def add(self, plugin: Plugin) -> None:
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError, Driver

        driver = Driver(plugin.endpoint, plugin.name, plugin.seen)
        try:
            await self._tell(plugin.name, await driver.call(csi_pb2.NodeGetInfoRequest()))
        except CsiError as error:
            await driver.close()
            raise PluginRefused(str(error)) from error
        except BaseException:
            await driver.close()
            raise
        self._by_socket[plugin.socket] = driver
        self._on_change()

    async def remove(self, plugin: Plugin) -> None:
        await self._by_socket.pop(plugin.socket).close()
        if self.get(plugin.name) is None:
            await self._tell(plugin.name, None)
        self._on_change()

    async def _tell(self, name: str, info: Any) -> None:
        """Write a driver's CSINode entry and topology labels.

        If `info` is None, remove the entry.
        """
        async with self._lock:
            await self._write(name, info)

    async def _write(self, name: str, info: Any) -> None:
        csi_node = await self._csi_node()
        others = [d for d in csi_node["spec"].get("drivers") or () if d["name"] != name]
        spec = {"drivers": others if info is None else [*others, entry(name, info)]}
        topology = {} if info is None else dict(info.accessible_topology.segments)
        patch = node_patch(await self._client.get("nodes", self._node), spec["drivers"], topology)
        await self._client.patch("nodes", self._node, patch)
        await self._client.update(CSI_NODES, {**csi_node, "spec": spec})
        self._told[name] = spec["drivers"][-1:] if info is not None else []

    async def _csi_node(self) -> Object:
        found = await self._client.find(CSI_NODES, self._node)
        if found is not None:
            return found
        node = await self._client.get("nodes", self._node)
        owner = {"apiVersion": "v1", "kind": "Node", "name": self._node}
        owner["uid"] = node["metadata"]["uid"]
        metadata = {"name": self._node, "ownerReferences": [owner]}
        head = {"apiVersion": "storage.k8s.io/v1", "kind": "CSINode", "metadata": metadata}
        made: Object = await self._client.create(CSI_NODES, {**head, "spec": {"drivers": []}})
        return made


def node_patch(node: Object, entries: list[Object], topology: dict[str, str]) -> Object:
    """Return the patch for the drivers' IDs and a new driver's topology. Raises PluginRefused."""
    labels = node["metadata"].get("labels") or {}
    for key, value in topology.items():
        if labels.get(key, value) != value:
            raise PluginRefused(
                f"detected topology value collision: the driver reports {key}={value}, "
                f"but the node's label is {labels[key]}"
            )
    ids = {each["name"]: each["nodeID"] for each in entries}
    text = json.dumps(ids, sort_keys=True, separators=(",", ":")) if ids else None
    return {"metadata": {"labels": topology, "annotations": {NODE_IDS: text}}}


def entry(name: str, info: Any) -> Object:
    """Build a CSINode driver entry from a NodeGetInfoResponse."""
    found: Object = {"name": name, "nodeID": info.node_id}
    found["topologyKeys"] = sorted(info.accessible_topology.segments)
    if info.max_volumes_per_node > 0:
        found["allocatable"] = {"count": min(info.max_volumes_per_node, _MAX_LIMIT)}
    return found
