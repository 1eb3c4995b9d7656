"""Records the date on which a legacy token was last used, in a label on its Secret.

A ConfigMap records when tracking began. The controller that deletes unused tokens needs that date.
"""

from __future__ import annotations

import asyncio
import datetime
import logging
from collections.abc import Mapping

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.apiserver.served_resource import ServedResource
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from raftstore.errors import StoreError

log = logging.getLogger(__name__)

NAMESPACE, NAME = "kube-system", "kube-apiserver-legacy-service-account-token-tracking"
LAST_USED = "kubernetes.io/legacy-token-last-used"


class LegacyTokenUse:
    """Records the use of legacy tokens in the background, at most once per Secret per day."""

    def __init__(self, seams: Seams, served: Mapping[str, ServedResource]) -> None:
        self._seams, self._served = seams, served
        self._tasks = Tasks(seams.clock)
        self._writing: dict[str, asyncio.Task[None]] = {}

    def note(self, secret: Object) -> None:
        labels = secret["metadata"].get("labels") or {}
        namespace, name = secret["metadata"]["namespace"], secret["metadata"]["name"]
        key = f"{namespace}/{name}"
        if labels.get(LAST_USED) == self._today() or key in self._writing:
            return
        task = self._tasks.run("use of token", self._write(namespace, name), key)
        self._writing[key] = task
        task.add_done_callback(lambda _: self._writing.pop(key, None))

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _write(self, namespace: str, name: str) -> None:
        async def change(obj: Object) -> Object:
            obj["metadata"].setdefault("labels", {})[LAST_USED] = self._today()
            return obj

        try:
            await self._served["v1/secrets"].registry.update(namespace, name, change)
        except (ApiError, StoreError) as error:
            log.info("cannot record the use of token %s/%s: %s", namespace, name, error)

    async def begin(self) -> None:
        """Record when tracking began, unless another server has already done so."""
        try:
            await self._served["v1/configmaps"].registry.create({
                "kind": "ConfigMap",
                "apiVersion": "v1",
                "metadata": {"namespace": NAMESPACE, "name": NAME},
                "data": {"since": self._today()},
            })  # fmt: skip
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise

    def _today(self) -> str:
        wall_s = self._seams.clock.wall()
        return datetime.datetime.fromtimestamp(wall_s, datetime.UTC).strftime("%Y-%m-%d")
