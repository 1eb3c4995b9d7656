"""Writes to a ConfigMap which objects, such as Services, a node could not apply, and why.

See `machinery.rejection_reports` for the format.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections.abc import Mapping

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client.errors import ClientError
from cluster.client.informer import Informer
from cluster.client.rest import Client
from cluster.machinery import rejection_reports
from cluster.machinery.meta import Object
from cluster.machinery.rejection_reports import NAMESPACE, Report, Reports
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

DELAY_MAX_S = 2.0
"""Must be well below `rejection_reports.HANDOVER_S`."""
_NODES_MAX = 10_000
_CHECK_S, _RETRY_S = 1.0, 10.0


def delay_s(uniform: float) -> float:
    """Convert a random number in [0, 1) to the delay before a node reports a rejected object.

    The probability density grows exponentially with the delay, so that even with thousands of nodes
    only a few write to the shared ConfigMap early. The other nodes see that write and skip their
    own.
    """
    return DELAY_MAX_S * math.log1p(uniform * (_NODES_MAX - 1)) / math.log(_NODES_MAX)


class RejectionReporter:
    def __init__(self, client: Client, seams: Seams, name: str, node: str) -> None:
        """Create a reporter that writes the objects rejected by `node` to the ConfigMap `name`."""
        self._client, self._seams, self._name, self._node = client, seams, name, node
        selector = f"metadata.name={name}"
        self._informer = Informer(client, "configmaps", NAMESPACE, field_selector=selector)
        self._tasks, self._changed = Tasks(seams.clock), asyncio.Event()
        self._own: Reports = {}
        self._stored: Reports = {}
        self._changed_s: dict[str, float] = {}

    def replace(self, own: Reports) -> None:
        """Set the objects that this node currently cannot apply, to be written to the ConfigMap.

        Nothing is written before the first call, so a restarted node's entries stay in the
        ConfigMap until the node has tried to apply the objects again.
        """
        if not self._tasks.running:
            self._informer.subscribe(self._on_config_map)
            self._informer.start()
            self._tasks.keep("rejection reports", self._run)
        if own != self._own:
            self._own = own
            self._changed.set()

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._informer.stop()

    def _on_config_map(self, _kind: str, _old: Object | None, _new: Object | None) -> None:
        stored, now_s = rejection_reports.read(self._config_map()), self._seams.clock.now()
        self._changed_s = {
            uid: self._changed_s[uid] if self._stored.get(uid) == report else now_s
            for uid, report in stored.items()
        }
        self._stored = stored
        self._changed.set()

    def _config_map(self) -> Object | None:
        return self._informer.get(f"{NAMESPACE}/{self._name}")

    def _changes(self) -> dict[str, Report | None]:
        now_s = self._seams.clock.now()
        unchanged_s = {uid: now_s - since_s for uid, since_s in self._changed_s.items()}
        return rejection_reports.changes(self._stored, unchanged_s, self._node, self._own)

    async def _run(self) -> None:
        await self._informer.synced()
        while True:
            self._changed.clear()
            if self._changes():
                await self._seams.clock.sleep(delay_s(self._seams.randomness.random()))
                await self._try_write()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CHECK_S if self._stored or self._own else None):
                    await self._changed.wait()

    async def _try_write(self) -> None:
        try:
            if changes := self._changes():
                await self._write(changes)
        except (ApiError, ClientError) as error:
            if not isinstance(error, ApiError) or error.code != 409:
                log.warning("failed to update ConfigMap %s/%s: %s", NAMESPACE, self._name, error)
                await self._seams.clock.sleep(_RETRY_S)

    async def _write(self, changes: Mapping[str, Report | None]) -> None:
        """Patch the ConfigMap that lists rejected objects. A value of None in `changes` deletes an
        entry.

        A missing ConfigMap is created with server-side apply, because RBAC can restrict a patch,
        unlike a create request, to one object name.
        """
        if (known := self._config_map()) is None:
            empty = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": self._name}}
            known = await self._client.patch(
                "configmaps", self._name, empty, NAMESPACE, kind="apply"
            )
            if known.get("data"):
                return
        data = {uid: each and rejection_reports.encode(each) for uid, each in changes.items()}
        patch = {"metadata": {"resourceVersion": known["metadata"]["resourceVersion"]}}
        await self._client.patch("configmaps", self._name, patch | {"data": data}, NAMESPACE)
