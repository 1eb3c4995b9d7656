"""Releases one pod's devices, and records events about them."""

from __future__ import annotations

from collections.abc import Callable

from cluster.kubelet.devices.claims import DevicesNotReady
from cluster.kubelet.devices.node_devices import NodeDevices
from cluster.kubelet.volumes.plugin import retry_after_s
from cluster.machinery.meta import Object


class PodDevices:
    def __init__(self, devices: NodeDevices, uid: str, warn: Callable[[str, str], None]) -> None:
        self._devices, self._uid, self._warn = devices, uid, warn
        self._tries = 0

    async def release(self) -> float | None:
        """Release the pod's devices after its containers have stopped.

        Return the delay before a retry if this fails, or None on success.
        """
        try:
            await self._devices.release(self._uid)
        except DevicesNotReady as error:
            text = f"error syncing pod: unprepare dynamic resources: {error}"
            self._warn("FailedSync", text)
            self._tries += 1
            return retry_after_s(self._tries)
        return None

    def statuses(self, pod: Object) -> dict[str, list[Object]]:
        return self._devices.statuses(pod)
