"""Generates load by creating, replacing, reading and listing a fixed number of objects."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count

from cluster.chaos.history import Call
from cluster.client.paths import path, resource_of, with_query
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.stress.pod_tracker import PodTracker
from cluster.stress.profile import ObjectSet
from cluster.stress.session import Session, timed

NAMESPACE, SET_LABEL = "stress", "raykube.dev/stress-set"
FILL_CLIENTS = 32
REPLACED_AT_ONCE = 256
READS_PER_S, LIST_EVERY_S = 10.0, 5.0


@dataclass(frozen=True)
class Plan:
    """The parameters of a stress test.

    `pods` is the number of pods to maintain, and `churn_per_s` is how many of them are replaced
    each second.
    """

    pods: int
    churn_per_s: float
    watchers: int
    duration_s: float
    experiment: Sequence[str] = ()
    """The command that injects faults for the duration."""


class Population:
    """Maintains a set of objects and sends requests for them.

    A failed request is recorded and does not stop the test. `churn`, `read` and `list` run until
    they are cancelled.
    """

    def __init__(
        self, session: Session, tracker: PodTracker, spec: ObjectSet, resource: Resource
    ) -> None:
        self._session, self._tracker = session, tracker
        self.spec, self._resource = spec, resource
        self.calls: list[Call] = []
        self.objects = deque[Object]()
        self._numbers = count(1)
        self._selector = f"{session.selector},{SET_LABEL}={spec.name}"

    async def fill(self) -> None:
        left = iter(range(self.spec.count))

        async def some() -> None:
            for _ in left:
                await self._create()

        async with asyncio.TaskGroup() as group:
            for _ in range(FILL_CLIENTS):
                group.create_task(some())

    async def unready(self) -> int:
        """Return how many of these objects are workloads, such as Deployments, that are not
        ready.
        """
        test = readiness.TESTS.get(self._resource.group_kind)
        if not test or self._resource.kind in ("Pod", "Job", "PersistentVolumeClaim"):
            return 0
        found = await self._session.client.list(
            self._resource, NAMESPACE, label_selector=self._selector
        )
        return sum(not test(item) for item in found["items"])

    async def churn(self) -> None:
        """Replace the oldest objects at the configured rate, catching up after any delay."""
        if not self.spec.churn_per_s:
            return
        begun_s, room = time.monotonic(), asyncio.Semaphore(REPLACED_AT_ONCE)
        async with asyncio.TaskGroup() as group:
            for number in count(1):
                due_s = begun_s + number / self.spec.churn_per_s
                await asyncio.sleep(max(0.0, due_s - time.monotonic()))
                await room.acquire()
                group.create_task(self._replace()).add_done_callback(lambda _: room.release())

    async def _replace(self) -> None:
        if self.objects:
            await self._session.delete(self.calls, self._resource, self.objects.popleft())
        await self._create()

    async def _create(self) -> None:
        obj = self.spec.build(next(self._numbers))
        obj["metadata"]["namespace"] = NAMESPACE
        key = meta.key(obj)
        if self._resource == resource_of("pods") and meta.name(obj):
            self._tracker.requested(key)
        labels = {SET_LABEL: self.spec.name}
        if stored := await self._session.create(self.calls, self._resource, obj, labels):
            identity = {
                key: stored["metadata"].get(key, "") for key in ("name", "namespace", "uid")
            }
            self.objects.append({"metadata": identity})
        else:
            self._tracker.refused(key)

    async def read(self) -> None:
        for number in count():
            await asyncio.sleep(1 / READS_PER_S)
            if self.objects:
                obj = self.objects[number * 7919 % len(self.objects)]
                await self._session.get(self.calls, self._resource, obj)

    async def list(self) -> None:
        while True:
            await timed(self.calls, "list", "*", self._read_all)
            await asyncio.sleep(LIST_EVERY_S)

    async def _read_all(self) -> int:
        """List the objects, and return the size of the response.

        The response is not decoded, because that would delay the other timed requests.
        """
        target = with_query(path(self._resource, NAMESPACE), {"labelSelector": self._selector})
        stream = await self._session.client.stream("GET", target)
        try:
            return sum([len(piece) async for piece in stream.chunks()])
        finally:
            stream.close()
