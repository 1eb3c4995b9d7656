"""Deletes the ResourceSlices of DRA drivers that have gone, so that no pod is allocated their
devices.
"""

from __future__ import annotations

import asyncio
import logging

from actors import tasks
from actors.backoff import Backoff
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientError
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

SLICES = "resourceslices.resource.k8s.io"
_GRACE_S = 30.0
"""The time that a driver has to come back, for example during an upgrade."""
_RETRY_S, _RETRY_MAX_S = 1.0, 300.0


class SliceRemoval:
    def __init__(self, client: Client, seams: Seams, node: str) -> None:
        self._client, self._clock, self._node = client, seams.clock, node
        self._tasks = Tasks(seams.clock)
        self._leaving: dict[str, asyncio.Task[None]] = {}

    def start(self) -> None:
        """Delete the slices that are left over from before the kubelet started."""
        self._tasks.run("resource slices", self._remove())

    async def stop(self) -> None:
        await self._tasks.stop()

    def driver_left(self, driver: str) -> None:
        """Schedule the deletion of an unreachable driver's slices. Repeated calls do nothing."""
        if driver not in self._leaving:
            work = self._remove_later(driver)
            self._leaving[driver] = self._tasks.run("resource slices", work, driver)

    async def driver_is_back(self, driver: str) -> None:
        if (task := self._leaving.pop(driver, None)) is not None:
            await tasks.end(task)

    async def _remove_later(self, driver: str) -> None:
        await self._clock.sleep(_GRACE_S)
        await self._remove(driver)
        self._leaving.pop(driver, None)

    async def _remove(self, driver: str = "") -> None:
        selector = f"spec.nodeName={self._node}"
        selector += f",spec.driver={driver}" if driver else ""
        backoff = Backoff(2 * _RETRY_S, _RETRY_MAX_S)
        while True:
            try:
                await self._client.delete_collection(SLICES, field_selector=selector)
                return
            except ClientError:  # No API server yet. Retry quickly, before drivers register.
                wait_s = _RETRY_S
                backoff.reset()
            except ApiError as error:
                log.warning("failed to delete this node's ResourceSlices, will retry: %s", error)
                wait_s = backoff.next_s()
            await self._clock.sleep(wait_s)
