"""The loop in the experiment controller that runs applied Chaos Mesh objects."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import defaultdict
from collections.abc import Awaitable, Sequence

from actors.tasks import Tasks, end, wait_for
from cluster.client import Client, ClientError
from cluster.client.events import EventRecorder
from cluster.lab.chaos import execution
from cluster.lab.chaos.mesh import api, definitions
from cluster.lab.chaos.mesh.objects import Objects
from cluster.lab.chaos.runner import Tell, admin_client
from cluster.lab.results import runs
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

POLL_S, DEFINITIONS_S, SYNC_S, STOP_S = 1.0, 15.0, 20.0, 4.0
LOCK = "chaos-mesh"
"""The file that the controller of these objects locks, so that a second controller waits."""
FOREIGN = "ignoring the objects of Chaos Mesh: another installation has defined the kind {}"


class MeshController:
    def __init__(self, folder: str, say: Tell) -> None:
        self._folder, self._say = folder, say
        self.problem = "starting"
        """Why objects cannot be listed, or an empty string."""
        self._objects = Objects(folder, say, self._event)
        self._tasks = Tasks()
        self._lanes: dict[tuple[str, bool], asyncio.Task[None]] = {}
        self._recorders: dict[bool, EventRecorder] = {}
        self._foreign, self._is_installed, self._checked_s = "", False, -DEFINITIONS_S

    async def run(self) -> None:
        """Run until cancelled, and then remove all faults."""
        while True:
            with runs.try_lock(runs.directory(self._folder) / LOCK) as is_my_turn:
                if is_my_turn:
                    try:
                        await self._run_in_turn()
                    finally:
                        await self._wind_down()
            self.problem = ""
            await asyncio.sleep(POLL_S)

    async def _run_in_turn(self) -> None:
        await execution.recover(self._folder)
        while True:
            client = admin_client(self._folder)  # The servers and certificates may have changed.
            # Each object's events are rate-limited, so those of faults must not displace verdicts.
            for is_of_fault in (False, True):
                self._recorders[is_of_fault] = EventRecorder(client, client.seams, "raykube-chaos")
                self._recorders[is_of_fault].start()
            try:
                while True:
                    await self._step(client)
                    self.problem = ""
                    await asyncio.sleep(POLL_S)
            except (ApiError, ClientError) as error:
                self.problem = f"failed to list the objects of Chaos Mesh: {error}"
                self._checked_s = -DEFINITIONS_S
            finally:
                await self._tasks.stop()
                for recorder in self._recorders.values():
                    await recorder.stop()
                await client.close()
            await asyncio.sleep(POLL_S)

    def _event(self, obj: Object, kind: str, reason: str, message: str) -> None:
        self._recorders[reason == "Fault"].event(obj, kind, reason, message)

    async def _step(self, client: Client) -> None:
        if time.monotonic() - self._checked_s >= DEFINITIONS_S:
            await self._define(client)
        objects = [] if self._foreign else await api.list_all(client)
        self._objects.notice(objects)
        # Each namespace has one task for its running objects and one for the others, so that
        # neither a slow start nor another namespace delays a status.
        lanes: dict[tuple[str, bool], list[Object]] = defaultdict(list)
        children: dict[str, list[Object]] = defaultdict(list)
        for obj in objects:
            lanes[meta.namespace(obj), obj["metadata"]["uid"] in self._objects.runs].append(obj)
            if (owner := meta.controller_of(obj)) and "deletionTimestamp" not in obj["metadata"]:
                children[f"{meta.namespace(obj)}/{owner['uid']}"].append(obj)
        self._lanes = {key: task for key, task in self._lanes.items() if not task.done()}
        for key in lanes.keys() - self._lanes.keys():
            work = self._sync(client, lanes[key], children, have_runs=key[1])
            self._lanes[key] = self._tasks.run("namespace", work, key[0])

    async def _define(self, client: Client) -> None:
        owners = await api.owners(client)
        foreign = next((kind for kind, is_ours in owners.items() if not is_ours), "")
        if foreign and foreign != self._foreign:
            self._say(FOREIGN.format(foreign))
        elif not foreign and not (self._is_installed and len(owners) == len(definitions.FIELDS)):
            await api.install(client)
            self._is_installed = True
        self._foreign, self._checked_s = foreign, time.monotonic()

    async def _sync(
        self, client: Client, objects: Sequence[Object], children: dict[str, list[Object]],
        *, have_runs: bool,
    ) -> None:  # fmt: skip
        for obj in objects:
            uid = obj["metadata"]["uid"]
            try:
                if have_runs:
                    await _bounded(obj, self._objects.report(client, obj))
                elif uid not in self._objects.runs:
                    own = children.get(f"{meta.namespace(obj)}/{uid}", [])
                    await _bounded(obj, self._objects.advance(client, obj, own))
            except Exception as error:
                self._tasks.failed("object", error, meta.key(obj))

    async def _wind_down(self) -> None:
        for run in self._objects.runs.values():
            run.stop(suspend=True)
        if running := [run.task for run in self._objects.runs.values() if run.task]:
            await asyncio.wait(running, timeout=STOP_S)
            await end(*running)
            with contextlib.suppress(ApiError, ClientError):
                await _report_all(self._folder, self._objects)


async def release(folder: str) -> None:
    """Remove the finalizers and correct the statuses that a stopped controller left behind.

    Does nothing while a controller is running. The caller must have removed the faults. Raises
    ApiError or ClientError.
    """
    with runs.try_lock(runs.directory(folder) / LOCK) as is_my_turn:
        if is_my_turn:
            await _report_all(folder, Objects(folder, lambda _: None, lambda *_: None))


async def _report_all(folder: str, objects: Objects) -> None:
    client = admin_client(folder)
    try:
        if sum((await api.owners(client)).values()) == len(definitions.FIELDS):
            for obj in await api.list_all(client):
                await _bounded(obj, objects.report(client, obj))
    finally:
        await client.close()


async def _bounded(obj: Object, work: Awaitable[None]) -> None:
    """Sync an object with a timeout. A failure is not raised, because the next poll retries."""
    try:
        await wait_for(work, SYNC_S)
    except (ApiError, ClientError, TimeoutError) as error:
        if not (isinstance(error, ApiError) and error.code in (404, 409)):
            log.warning("failed to sync %s %s: %r", obj["kind"], meta.key(obj), error)
