"""Handles the attachment, expansion and release of volumes while pods run.

It watches this node's Node object. A node may not watch claims and volumes, so those are polled.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Protocol

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import ClientError, Informer
from cluster.kubelet.volumes.local_volume_reporter import LocalVolumeReporter
from cluster.kubelet.volumes.manager import VolumeManager
from cluster.machinery import local_volumes
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

RESYNC_S = 30.0
_RETRY_S = 2.0


class Pod(Protocol):
    def volumes_changed(self) -> None: ...


class VolumeLoop:
    def __init__(
        self,
        seams: Seams,
        node: Informer,
        local_volumes: LocalVolumeReporter,
        volumes: VolumeManager,
        pods: Callable[[], Iterable[Pod]],
        resync_s: float = RESYNC_S,
    ) -> None:
        self._seams, self._node, self._resync_s = seams, node, resync_s
        self._local_volumes, self._volumes, self._pods = local_volumes, volumes, pods
        self._changed = asyncio.Event()
        self._begun = False
        self._tasks = Tasks(seams.clock)

    def start(self) -> None:
        self._node.subscribe(self._on_node)
        self._tasks.keep("volumes of the node", self._follow)
        self._tasks.keep("volumes resync", self._resync)

    async def stop(self) -> None:
        await self._tasks.stop()

    def _on_node(self, _kind: str, old: Object | None, new: Object | None) -> None:
        self._changed.set()
        attached = [((obj or {}).get("status") or {}).get("volumesAttached") for obj in (old, new)]
        if (attached[0] or []) != (attached[1] or []):
            self._look_again()

    def _look_again(self) -> None:
        for pod in list(self._pods()):
            pod.volumes_changed()

    async def _resync(self) -> None:
        while True:
            await self._seams.clock.sleep(self._resync_s * self._seams.randomness.uniform(0.9, 1.0))
            self._look_again()

    async def _follow(self) -> None:
        """Delete released volumes, and retry after failures."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            try:
                if not self._begun:
                    await self._volumes.begin()
                    self._begun = True
                done = all([await self._local_volumes.follow(n, self._in_use) for n in self._own()])
            except (ApiError, ClientError) as error:
                log.warning("failed to sync this node's volumes: %s", error)
                done = False
            except Exception:
                self._changed.set()
                raise
            if not done:
                self._seams.clock.call_later(_RETRY_S, self._changed.set)

    def _own(self) -> list[Object]:
        return list(self._node.list())

    def _in_use(self) -> set[str]:
        return self._volumes.handles_in_use(local_volumes.DRIVER)
