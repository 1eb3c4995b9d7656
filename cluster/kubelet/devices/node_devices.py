"""Gives pods a single interface to the node's DRA drivers and device plugins."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from actors.seams import Seams
from cluster.client import Client
from cluster.engine.interface.containers import ContainerSpec
from cluster.kubelet.cpus.manager import CpuManager
from cluster.kubelet.devices import cdi, claims, health
from cluster.kubelet.devices.claim_records import ClaimRecords
from cluster.kubelet.devices.claims import Claim, DevicesNotReady
from cluster.kubelet.devices.device_plugins import DevicePlugins
from cluster.kubelet.devices.dra_drivers import DraDrivers
from cluster.kubelet.devices.health import DeviceHealth
from cluster.kubelet.devices.pod_resources import PodResources
from cluster.kubelet.devices.resource_claims import ResourceClaims
from cluster.kubelet.devices.slices import SliceRemoval
from cluster.kubelet.host.node_paths import NodePaths
from cluster.kubelet.host.plugin_registry import PluginHandler
from cluster.machinery import config_files
from cluster.machinery.meta import Object

_CDI_EDITS = {"env": [str], "deviceNodes": [{}], "mounts": [{"options": [str]}], "hooks": [{}]}
_CDI_FIELDS = {
    "kind": str,
    "containerEdits": _CDI_EDITS,
    "devices": [{"containerEdits": _CDI_EDITS}],
}
log = logging.getLogger(__name__)


class NodeDevices:
    def __init__(
        self,
        client: Client,
        seams: Seams,
        node: str,
        data_dir: str,
        on_change: Callable[[], None],
        wake: Callable[[str], None],
        pods: Callable[[], Iterable[Object]],
        cdi_folders: Sequence[str],
        cpus: CpuManager | None = None,
    ) -> None:
        """Set up device management for a node.

        `on_change` is called when a pod that is waiting for devices may be able to proceed.
        `wake(uid)` is called when a pod's device status changes. `pods` returns the node's pods.
        """
        self._clock, self._cdi_folders = seams.clock, cdi_folders
        self._on_change, self._wake = on_change, wake
        self._paths = NodePaths(data_dir)
        self._records = ClaimRecords(data_dir)
        self._health = DeviceHealth()
        self._slices = SliceRemoval(client, seams, node)
        self._drivers = DraDrivers(seams, self._slices, on_change, self._on_health)
        self._claims = ResourceClaims(client, self._drivers, self._records)
        self._plugins = DevicePlugins(seams, data_dir, self._paths, wake)
        healthy = self._plugins.inventory.all_healthy
        self._told = PodResources(seams.clock, data_dir, pods, self._of_container, healthy, cpus)

    @property
    def handlers(self) -> Mapping[str, PluginHandler]:
        """The plugin registration handlers by type."""
        return {"DRAPlugin": self._drivers, "DevicePlugin": self._plugins}

    def start(self) -> None:
        self._slices.start()
        self._plugins.start()
        self._told.start()

    async def stop(self) -> None:
        await self._told.stop()
        await self._plugins.stop()
        await self._drivers.stop()
        await self._slices.stop()

    def uids(self) -> set[str]:
        """Return the UIDs of the pods that may hold devices on this node."""
        return self._records.pods() | self._plugins.uids()

    def amounts(self) -> tuple[dict[str, str], dict[str, str]]:
        """Return the capacity and allocatable amounts of device plugin resources."""
        return self._plugins.amounts()

    async def refusal(self, pod: Object) -> tuple[str, str] | None:
        """Allocate a new pod's device plugin resources, or return why that failed."""
        try:
            await self._plugins.allot(pod)
        except DevicesNotReady as error:
            text = f"Allocate failed due to {error}, which is unexpected"
            return "UnexpectedAdmissionError", text
        return None

    def take_back(self, uid: str) -> None:
        """Release the devices of a pod that a later admission check rejected."""
        self._plugins.drop(uid)

    async def prepare(self, pod: Object) -> None:
        """Prepare a pod's claims before its containers start. Raises DevicesNotReady."""
        await self._claims.prepare(pod)

    async def release(self, uid: str) -> None:
        """Release a pod's devices after its containers have stopped. Raises DevicesNotReady."""
        was_held = await self._claims.release(uid)
        self._plugins.drop(uid)
        if was_held:
            self._on_change()

    async def give(self, pod: Object, container: Object, spec: ContainerSpec) -> ContainerSpec:
        """Return a container's spec with its devices added. Raises DevicesNotReady."""
        spec = replace(spec, cdi_devices=self._claims.cdi_ids(pod, container))
        for each in await self._plugins.before_start(pod, container):
            edit = {"mounts": each.mounts, "deviceNodes": each.nodes}
            spec = replace(
                cdi.apply(spec, [edit]),
                env={**each.env, **spec.env},  # The pod's own variables take precedence.
                annotations={**spec.annotations, **each.annotations},
                cdi_devices=[*spec.cdi_devices, *each.cdi_ids],
            )
        return spec

    def cdi_names(self) -> Collection[str]:
        return cdi.device_names(read_cdi_specs(self._cdi_directories()))

    def _cdi_directories(self) -> list[str]:
        """Return the host paths to which drivers write CDI specs, also from inside pods."""
        return [self._paths.on_machine(each) for each in self._cdi_folders]

    def apply(
        self, spec: ContainerSpec, hooks: Collection[str]
    ) -> tuple[ContainerSpec, Sequence[str]]:
        """Apply CDI edits to a container spec, for a runtime that does not support CDI itself.

        `hooks` names the kinds of hooks that the runtime can run. Return the new spec and the edits
        that could not be applied. Raises DevicesNotReady.
        """
        if not spec.cdi_devices:
            return spec, ()
        try:
            found = cdi.find(read_cdi_specs(self._cdi_directories()), spec.cdi_devices)
        except cdi.UnknownDevices as error:
            folders = " and ".join(self._cdi_folders)
            raise DevicesNotReady(f"{error}: no spec in {folders} has them") from error
        spec = cdi.apply(spec, found.edits, self._paths.on_machine)
        left_out = [*found.left_out, *cdi.without(spec.hooks, hooks)]
        run = [hook for hook in spec.hooks if hook["hookName"] in hooks]
        return replace(spec, cdi_devices=(), hooks=run), left_out

    def statuses(self, pod: Object) -> dict[str, list[Object]]:
        """Return the device status entries of each container."""
        if pod["metadata"]["uid"] not in self.uids():
            return {}
        found = {
            container["name"]: self._status(pod, container)
            for container in pod["spec"].get("containers") or ()
        }
        return {name: told for name, told in found.items() if told}

    def _status(self, pod: Object, container: Object) -> list[Object]:
        namespace, now_s = pod["metadata"].get("namespace", "default"), self._clock.now()
        told = [
            health.status(name, claim, request, self._health, now_s)
            for name, full, request in claims.requests_of(pod, container)
            if (claim := self._records.get(f"{namespace}/{full}")) is not None
        ]
        own = self._plugins.status(pod["metadata"]["uid"], container["name"])
        return [*(each for each in told if each["resources"]), *own]

    def _of_container(
        self, pod: Object, container: Object
    ) -> tuple[dict[str, Sequence[str]], list[Claim]]:
        uid = pod["metadata"]["uid"]
        if uid not in self.uids():
            return {}, []
        given = {e.resource: e.devices for e in self._plugins.given(uid, container["name"])}
        claimed = {c.key: c for c, _ in self._claims.of_container(pod, container)}
        return given, list(claimed.values())

    def _on_health(self, driver: str, devices: Sequence[Any] | None) -> None:
        if devices is None:
            changed = self._health.forget(driver)
        else:
            changed = self._health.update(driver, devices, self._clock.now())
        for uid in health.pods_with(changed, self._records.all()):
            self._wake(uid)


def read_cdi_specs(folders: Iterable[str]) -> list[list[Object]]:
    """Read all CDI specs. They are not cached, because drivers write them just before use."""
    return [
        [spec for path in _cdi_files(folder) if (spec := _read_cdi_spec(path))]
        for folder in folders
    ]


def _cdi_files(folder: str) -> list[str]:
    names = sorted(os.listdir(folder)) if os.path.isdir(folder) else []
    return [os.path.join(folder, n) for n in names if n.endswith((".json", ".yaml", ".yml"))]


def _read_cdi_spec(path: str) -> Object | None:
    try:
        with open(path, "rb") as file:
            return config_files.parse(file.read(), path, _CDI_FIELDS, lenient=True)
    except (OSError, ValueError) as error:
        log.warning("skipping a CDI spec that cannot be read: %s", error)
        return None
